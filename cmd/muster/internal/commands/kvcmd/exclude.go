package kvcmd

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/client"
)

// exclusions are the patterns of -exclude. They match paths below the directory or the prefix.
type exclusions []pattern

// pattern is a path pattern as in .gitignore, without negation.
type pattern struct {
	text string
	// parts has a pattern of [path.Match] for each name of the path. The part "**" matches any number
	// of names.
	parts   []string
	dirOnly bool
}

func (x *exclusions) define(flags *flag.FlagSet) {
	flags.Func("exclude", "Leave out the files and keys that match this `pattern`, as in .gitignore. The pattern is relative to the prefix. Can be repeated.", x.add)
}

func (x *exclusions) add(text string) error {
	if strings.Contains(text, "[:") {
		return errors.New("named classes such as [:digit:] are not supported; list the characters, as in [0-9]")
	}
	// path.Match negates a class with ^, and git also with !.
	trimmed, dirOnly := strings.CutSuffix(strings.NewReplacer(`\[`, `\[`, "[!", "[^").Replace(text), "/")
	parts := strings.Split(strings.TrimPrefix(trimmed, "/"), "/")
	if !strings.Contains(trimmed, "/") {
		parts = []string{"**", trimmed}
	}
	for _, part := range parts {
		if _, err := path.Match(part, ""); err != nil {
			return err
		}
		if part == "" || part == "." || part == ".." {
			return errors.New(`a part of the pattern is empty, "." or ".."`)
		}
	}
	if strings.HasPrefix(text, "!") {
		return errors.New(`a pattern cannot be negated; write \! for a name that begins with !`)
	}
	*x = append(*x, pattern{text, slices.CompactFunc(parts, func(a, b string) bool { return a == "**" && b == "**" }), dirOnly})
	return nil
}

// covers reports whether a path, or one of its directories, is excluded. The path of a directory
// must end with a slash.
func (x exclusions) covers(path string) bool {
	return slices.ContainsFunc(x, func(p pattern) bool { return p.covers(path) })
}

func (p pattern) covers(path string) bool { return p.match(p.parts, strings.Split(path, "/")) }

// match reports whether parts match the first of the names.
func (p pattern) match(parts, names []string) bool {
	switch {
	case len(parts) == 0:
		return !p.dirOnly || len(names) > 0
	case len(names) == 0:
		return false
	case parts[0] == "**":
		return p.match(parts[1:], names) || p.match(parts, names[1:])
	}
	ok, _ := path.Match(parts[0], names[0]) // add has validated the pattern
	return ok && p.match(parts[1:], names[1:])
}

// checkRelative returns an error if a pattern repeats the prefix, and so misses the stored keys that
// it names. A sync would delete those keys, and an export would write them to git.
func (x exclusions) checkRelative(prefix string, stored storedKeys) error {
	for _, p := range x {
		relative, repeats := strings.CutPrefix(strings.TrimPrefix(p.text, "/"), prefix)
		if !repeats || prefix == "" || relative == "" || slices.ContainsFunc(slices.Collect(maps.Keys(stored)), p.covers) {
			continue
		}
		for path := range stored {
			if p.covers(prefix+path) && !x.covers(path) {
				return fmt.Errorf("the pattern %q does not exclude the key %q, because patterns are relative to the prefix; did you mean -exclude=%q?", p.text, prefix+path, "/"+relative)
			}
		}
	}
	return nil
}

// coversUnreadable reports whether ACLs hide a part of the prefix, and all such parts are excluded.
func (x exclusions) coversUnreadable(prefix string, limits *client.KVBatchLimits) bool {
	for _, key := range limits.UnreadableKeys {
		if !x.covers(strings.TrimPrefix(key, prefix)) {
			return false
		}
	}
	// Among these patterns, only one with * matches anyName, and so every other name.
	const anyName = "\x00"
	x = slices.DeleteFunc(slices.Clone(x), func(p pattern) bool { return strings.ContainsAny(p.text, "?[") })
	for _, hidden := range limits.UnreadablePrefixes {
		path := strings.TrimPrefix(hidden, prefix)
		if !x.covers(path+anyName) || (!strings.HasSuffix(path, "/") && !x.covers(path)) {
			return false
		}
	}
	return len(limits.UnreadableKeys)+len(limits.UnreadablePrefixes) > 0
}

// describeUnreadable names the parts of the prefix that ACLs hide, as the end of a sentence.
func describeUnreadable(prefix string, limits *client.KVBatchLimits) string {
	var patterns []string
	for _, hidden := range limits.UnreadablePrefixes {
		patterns = append(patterns, hidden+"*")
	}
	if patterns = append(patterns, limits.UnreadableKeys...); patterns == nil || slices.Contains(limits.UnreadablePrefixes, prefix) {
		return "at least a part of the prefix"
	}
	return fmt.Sprintf("%q; exclude those keys with -exclude", patterns)
}

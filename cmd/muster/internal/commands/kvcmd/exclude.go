package kvcmd

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/client"
)

// exclusions are the patterns of -exclude. They match paths below the directory or the prefix.
type exclusions []pattern

// pattern is a path pattern as in .gitignore.
type pattern struct {
	text string
	// parts has a pattern of [path.Match] for each name of the path. The part "**" matches any number
	// of names.
	parts            []string
	dirOnly, negated bool
}

func (x *exclusions) define(flags *flag.FlagSet) {
	flags.Func("exclude", "Leave out the files and keys that match this `pattern`, as in .gitignore. The pattern is relative to the prefix. Can be repeated.", x.add)
}

func (x *exclusions) add(text string) error {
	switch {
	case strings.Contains(text, "[:"):
		return errors.New("named classes such as [:digit:] are not supported; list the characters, as in [0-9]")
	case strings.ContainsFunc(text, unprintable), strings.HasSuffix(text, " ") && !strings.HasSuffix(text, `\ `):
		return errors.New("the pattern ends with a space, or has a character that is not printable")
	}
	p := pattern{text: text}
	text, p.negated = strings.CutPrefix(text, "!")
	// path.Match negates a class with ^, and git also with !.
	text, p.dirOnly = strings.CutSuffix(strings.NewReplacer(`\[`, `\[`, "[!", "[^").Replace(text), "/")
	p.parts = strings.Split(strings.TrimPrefix(text, "/"), "/")
	if !strings.Contains(text, "/") {
		p.parts = []string{"**", text}
	}
	for _, part := range p.parts {
		if _, err := path.Match(part, ""); err != nil {
			return err
		}
		if part == "" || part == "." || part == ".." {
			return errors.New(`a part of the pattern is empty, "." or ".."`)
		}
	}
	*x = append(*x, p)
	return nil
}

// covers reports whether a key or file, or one of its directories, is excluded.
func (x exclusions) covers(path string) bool { return x.coversEntry(path, false) }

// coversEntry is like covers for a file or directory. For each of them, the last pattern that matches
// decides.
func (x exclusions) coversEntry(path string, isDir bool) bool {
	names := strings.Split(path, "/")
	for n := 1; n <= len(names); n++ {
		excluded := false
		for _, p := range x {
			if (!p.dirOnly || isDir || n < len(names)) && match(p.parts, names[:n]) {
				excluded = !p.negated
			}
		}
		if excluded {
			return true
		}
	}
	return false
}

// match reports whether the parts of a pattern match all names of a path.
func match(parts, names []string) bool {
	switch {
	case len(parts) == 0 || len(names) == 0:
		return len(parts) == len(names)
	case parts[0] == "**":
		return len(parts) == 1 || match(parts[1:], names) || match(parts, names[1:])
	}
	ok, _ := path.Match(parts[0], names[0]) // add has validated the pattern
	return ok && match(parts[1:], names[1:])
}

// checkRelative returns an error if a pattern begins with the prefix or the directory, and so misses
// the stored keys that it names. A sync would delete those keys, and an export would write them to git.
func (x exclusions) checkRelative(prefix, dir string, stored storedKeys) error {
	for _, root := range []string{prefix, strings.TrimPrefix(filepath.ToSlash(filepath.Clean(dir)), "/") + "/"} {
		for _, p := range x {
			relative, repeats := strings.CutPrefix(strings.TrimPrefix(p.text, "/"), root)
			alone := exclusions{p}
			if !repeats || root == "" || relative == "" || slices.ContainsFunc(slices.Collect(maps.Keys(stored)), alone.covers) {
				continue
			}
			for path := range stored {
				if alone.covers(root+path) && !x.covers(path) {
					return fmt.Errorf("the pattern %q does not exclude the key %q, because patterns are relative to the prefix; did you mean -exclude=%q?", p.text, prefix+path, "/"+relative)
				}
			}
		}
	}
	return nil
}

// coversUnreadable reports whether ACLs hide a part of the prefix, and all such parts are excluded.
func (x exclusions) coversUnreadable(prefix string, unreadable *client.KVParts) bool {
	if unreadable == nil {
		return false
	}
	for _, key := range unreadable.Keys {
		if !x.covers(strings.TrimPrefix(key, prefix)) {
			return false
		}
	}
	for _, hidden := range unreadable.Prefixes {
		if !x.coversAllFrom(strings.TrimPrefix(hidden, prefix)) {
			return false
		}
	}
	return true
}

// coversAllFrom reports whether every path that begins with start is certainly excluded.
func (x exclusions) coversAllFrom(start string) bool {
	if end := strings.LastIndex(start, "/"); end > 0 && x.coversEntry(start[:end], true) {
		return true
	}
	if slices.ContainsFunc(x, func(p pattern) bool { return p.negated }) {
		return false
	}
	// Among the remaining patterns, only * matches a NUL byte, and * matches any other text too.
	x = slices.DeleteFunc(slices.Clone(x), func(p pattern) bool { return strings.ContainsAny(p.text, "?[") })
	return x.covers(start) && x.covers(start+"\x00")
}

// describeUnreadable names the parts of the prefix that ACLs hide, as the end of a sentence.
func describeUnreadable(prefix string, unreadable *client.KVParts) string {
	switch {
	case unreadable == nil:
		return "at least a part of the prefix; -exclude can cover a part only at an upgraded agent of the prefix's datacenter"
	case slices.Contains(unreadable.Prefixes, prefix):
		return "at least a part of the prefix"
	}
	var patterns []string
	for _, hidden := range unreadable.Prefixes {
		patterns = append(patterns, hidden+"*")
	}
	return fmt.Sprintf("%q; exclude those keys with -exclude", append(patterns, unreadable.Keys...))
}

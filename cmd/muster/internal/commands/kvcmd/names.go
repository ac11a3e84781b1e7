package kvcmd

// This file decides which keys can be files.

import (
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"runtime"
	"strings"
	"unicode"
	"unicode/utf8"
)

// directoryPrefix converts an argument into a prefix that ends with a slash. The argument "/" stands
// for all keys, and yields "".
func directoryPrefix(argument string) (string, error) {
	switch {
	case argument == "/":
		return "", nil
	case argument == "":
		return "", errors.New(`the prefix must not be empty; "/" stands for all keys`)
	case argument[0] == '/':
		return "", fmt.Errorf("the prefix %q must not begin with a slash; did you mean %q?", argument, strings.TrimLeft(argument, "/"))
	case strings.ContainsFunc(argument, unprintable):
		return "", fmt.Errorf("the prefix %q is not printable UTF-8", argument)
	}
	return strings.TrimSuffix(argument, "/") + "/", nil
}

// unprintable reports whether a character is unsuitable for a name. That includes U+FFFD, which
// replaces the bytes of a key that are not UTF-8 in the agent's responses.
func unprintable(c rune) bool { return c == utf8.RuneError || !unicode.IsPrint(c) }

// pathFault returns the reason why a sync could not read a file with the given path, which is
// relative and has slashes. It returns "" for a usable path.
func pathFault(path string) string {
	if path == "" || strings.HasSuffix(path, "/") {
		return "the name ends with a slash"
	}
	if strings.Count(path, "/") >= maxDepth {
		return fmt.Sprintf("the name has more than %d parts", maxDepth)
	}
	for name := range strings.SplitSeq(path, "/") {
		switch {
		case name == "":
			return "a part of the name is empty"
		case name[0] == '.':
			return "a part of the name begins with a dot"
		case len(name) > maxNameBytes:
			return fmt.Sprintf("a part of the name has %d bytes, and the limit is %d", len(name), maxNameBytes)
		case strings.ContainsFunc(name, unprintable):
			return "the name is not printable UTF-8"
		case runtime.GOOS == "windows" && (strings.TrimRight(name, " .") != name || strings.ContainsAny(name, `"*<>?|`)):
			return textNotAllowed // Windows would drop a final space or dot, and so change the key
		}
	}
	if _, err := filepath.Localize(path); err != nil {
		return textNotAllowed
	}
	return ""
}

// parents yields the directories of a path, outermost first: "a" and "a/b" for "a/b/c".
func parents(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range len(path) {
			if path[i] == '/' && !yield(path[:i]) {
				return
			}
		}
	}
}

// directoriesOf returns the directories that the paths without a [pathFault] need.
func directoriesOf(paths iter.Seq[string]) map[string]bool {
	directories := map[string]bool{}
	for path := range paths {
		if pathFault(path) != "" {
			continue
		}
		for parent := range parents(path) {
			directories[parent] = true
		}
	}
	return directories
}

// textNotAllowed is the reason for a key whose name only other operating systems allow.
const textNotAllowed = "this operating system does not allow the name"

// textSameSpelling is the reason for a key whose file would collide with another file or directory on
// a file system that ignores case or Unicode normalization.
const textSameSpelling = "another name differs only in case or accents"

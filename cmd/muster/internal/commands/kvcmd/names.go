package kvcmd

// This file decides which keys can be files. An export to a directory omits the other keys, and a
// sync must therefore not conclude from their missing files that the user wants them deleted.

import (
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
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
		}
	}
	if _, err := filepath.Localize(path); err != nil {
		return "this operating system does not allow the name"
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

// layout has the files and directories that a set of paths needs. The value is true for a directory.
type layout map[string]bool

// newLayout returns the layout of those paths that have no [pathFault]. If a path is also the
// directory of another path, the directory takes precedence.
func newLayout(paths iter.Seq[string]) layout {
	l := layout{}
	for path := range paths {
		if pathFault(path) != "" {
			continue
		}
		if !l.has(path) {
			l[path] = false
		}
		for parent := range parents(path) {
			l[parent] = true
		}
	}
	return l
}

func (l layout) has(path string) bool {
	_, ok := l[path]
	return ok
}

// fault returns the reason why one of the layout's paths cannot be a file, or "".
func (l layout) fault(path string) string {
	if l[path] {
		return "other keys need a directory of this name"
	}
	return pathFault(path)
}

// textSameSpelling is the reason for a key whose file would collide with another file or directory on
// a file system that ignores case or Unicode normalization.
const textSameSpelling = "another name differs only in case or accents"

// folded returns the same string for all names that a file system may treat as equal.
func folded(path string) string { return strings.ToLower(norm.NFC.String(path)) }

// Package lettercase compares names without regard to case, by the rules of Unicode 15.0.
//
// The functions of package strings follow the Unicode version of the Go release, and each version
// adds pairs of letters. The keys of the tables and the results of log entries must not change with
// it. Otherwise two stored names could become one key, so that a snapshot would no longer load, and
// servers that were built with different Go releases could apply an entry differently.
package lettercase

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/rangetable"
)

var assigned = rangetable.Assigned("15.0.0")

// isOldPair reports whether Unicode 15.0 treats a and b as cases of the same letter. The caller must
// know that the Unicode version of this Go release does so.
func isOldPair(a, b rune) bool {
	switch max(a, b) {
	case '\u1fd3', '\u1fe3', '\ufb06': // old letters that Unicode 15.1 paired with other old letters
		return false
	}
	return unicode.Is(assigned, a) && unicode.Is(assigned, b)
}

// Lower returns what [strings.ToLower] returned with Unicode 15.0.
func Lower(s string) string {
	if isASCII(s) {
		return strings.ToLower(s)
	}
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); lower != r && isOldPair(r, lower) {
			return lower
		}
		return r
	}, s)
}

// Equal returns what [strings.EqualFold] returned with Unicode 15.0.
func Equal(a, b string) bool {
	if !strings.EqualFold(a, b) {
		return false
	}
	for _, x := range a {
		y, size := utf8.DecodeRuneInString(b)
		if b = b[size:]; x != y && !isOldPair(x, y) {
			return false
		}
	}
	return true
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

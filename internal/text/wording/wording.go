// Package wording fits numbers, lists and long values into messages.
package wording

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Plural returns one if n is 1, and otherwise many.
func Plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// Count returns n with the fitting noun, as in "1 node" and "2 nodes".
func Count(n int, one, many string) string { return fmt.Sprint(n, " ", Plural(n, one, many)) }

// List joins up to most names with commas, and counts the rest, as in "a, b and 3 more".
func List(names []string, most int) string { return ListOf(names, len(names), most) }

// ListOf is like [List], for names that are only the first of total names.
func ListOf(names []string, total, most int) string {
	names = names[:min(len(names), most)]
	text := strings.Join(names, ", ")
	if more := total - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// Shorten returns text unchanged if it has at most the given number of characters. Otherwise it
// returns that many characters, followed by mark.
func Shorten(text string, characters int, mark string) string {
	if utf8.RuneCountInString(text) <= characters {
		return text
	}
	return string([]rune(text)[:characters]) + mark
}

// ShortenBytes is like [Shorten] for a limit in bytes. It does not split a UTF-8 character.
func ShortenBytes(text string, bytes int, mark string) string {
	for 0 < bytes && bytes < len(text) && !utf8.RuneStart(text[bytes]) {
		bytes--
	}
	return Cut(text, bytes, mark)
}

// Cut is like [ShortenBytes], but cuts exactly at the limit, even within a character. It is for text
// that may not be UTF-8.
func Cut(text string, bytes int, mark string) string {
	if len(text) <= bytes {
		return text
	}
	return text[:bytes] + mark
}

// ValidStart returns the start of text, up to a limit in bytes, without any invalid UTF-8.
func ValidStart(text string, bytes int) string { return strings.ToValidUTF8(Cut(text, bytes, ""), "") }

// Package shell quotes the arguments of commands that Muster suggests. Names come from users, and
// operators paste the commands into a shell, where an unquoted name could inject a command.
package shell

import (
	"strings"
	"unicode"
)

// Quote returns text as one word of a shell command. It adds quotes only if they are needed.
func Quote(text string) string {
	// zsh replaces a word that begins with "=" by the path of a program.
	if text != "" && text[0] != '=' && !strings.ContainsFunc(text, func(r rune) bool { return !IsPlain(r) }) {
		return text
	}
	return "'" + strings.ReplaceAll(text, `'`, `'\''`) + "'"
}

// Operand is like [Quote] for the last argument of a command. If the name begins with a hyphen,
// Operand puts "--" before it, so that the command does not parse the name as a flag.
func Operand(name string) string {
	if strings.HasPrefix(name, "-") {
		return "-- " + Quote(name)
	}
	return Quote(name)
}

// IsPlain reports whether a character needs no quoting inside a word.
func IsPlain(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_./=:,@%+", r)
}

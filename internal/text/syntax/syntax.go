// Package syntax parses HCL version 1 and JSON, for configuration files and ACL rules.
//
// It reports every value to a [Visitor] in document order, with its position, including the
// values of duplicate keys. It builds no tree, so a caller pays only for what it keeps.
//
// The HCL library's scanner is used, but not its parser, which has no nesting limit and
// silently drops malformed input such as a key without a value.
package syntax

import (
	"fmt"
	"strconv"
	"unicode"

	"github.com/muster-sd/muster/internal/text/wording"
)

// Kind is the type of a value.
type Kind int

// The types of values.
const (
	Null Kind = iota
	Bool
	Number
	String
	List
	Object
)

// String returns the name of the type with its article, for error messages.
func (k Kind) String() string {
	return [...]string{"null", "a boolean", "a number", "a string", "a list", "an object"}[k]
}

// Pos is a position in a document. Both numbers start at 1, and columns count characters.
type Pos struct{ Line, Column int }

// Value is a scalar, or the start of a list or an object.
type Value struct {
	Kind Kind
	Pos  Pos
	// Key and KeyPos are set if the parent is an object.
	Key    string
	KeyPos Pos
	// Text is the content of a string, or a number or boolean in JSON notation.
	Text string
	// Err is set if Key or Text does not represent the input exactly, as for a number that
	// is out of range. The visitor decides whether that matters.
	Err error
}

// Visitor receives the path from the root to a value, before it receives the value's
// children. The slice is valid only during the call. An error stops the parser.
type Visitor func(path []Value) error

// Error is a syntax error.
type Error struct {
	Pos  Pos
	Text string
}

// Error returns the position and the description.
func (e *Error) Error() string { return fmt.Sprintf("%d:%d: %s", e.Pos.Line, e.Pos.Column, e.Text) }

// walker tracks the path to the current value.
type walker struct {
	visit    Visitor
	maxDepth int
	path     []Value
}

func (w *walker) enter(v Value) error {
	if len(w.path) > w.maxDepth {
		return &Error{v.Pos, fmt.Sprintf("objects and lists are nested more than %d levels deep", w.maxDepth)}
	}
	w.path = append(w.path, v)
	return w.visit(w.path)
}

func (w *walker) leave() { w.path = w.path[:len(w.path)-1] }

const quotesHint = " (strings need double quotes)"

// illegalCharacter describes c, with a hint for the characters that web pages and word
// processors substitute for quotes and spaces.
func illegalCharacter(c rune) string {
	text := fmt.Sprintf("illegal character %q", c)
	switch {
	case unicode.Is(unicode.Quotation_Mark, c):
		text += " (strings need straight double quotes)"
	case unicode.IsSpace(c) || unicode.Is(unicode.Cf, c):
		text += fmt.Sprintf(" (U+%04X is invisible; replace it with a plain space)", c)
	}
	return text
}

// excerpt quotes the start of text.
func excerpt(text string) string {
	return strconv.Quote(wording.Shorten(text, 40, "…"))
}

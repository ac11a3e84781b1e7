package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/muster-sd/muster/agent/charset"
	"github.com/muster-sd/muster/agent/internal/discover"
	"github.com/muster-sd/muster/catalog/syntax"
)

// Pos is where something stands. Lines and columns begin at 1, columns count
// characters.
type Pos struct {
	// File is the path of a file, or the name of an option.
	File string
	// Line is zero if File is an option without lines.
	Line, Column int
}

// String returns the position as in "a.hcl:3:5".
func (p Pos) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Column)
}

// node is a value in a file, whichever format it is in.
type node struct {
	kind syntax.Kind
	pos  Pos
	// text is the text, or the number in decimal notation.
	text    string
	yes     bool
	list    []*node
	members []member
	// blocks is whether lists and objects that a member is given several times are
	// one list, as HCL has it. In JSON the last one counts.
	// It is also set on the list that repeated blocks form.
	blocks bool
}

// member is a key of an object with its value. A key may occur several times.
type member struct {
	key   string
	pos   Pos
	value *node
}

// given is a key of an object with every member that gives it a value.
type given struct {
	name    string
	members []member
}

// each returns the keys of an object in their order. What name makes equal is one
// key.
func (n *node) each(name func(string) string) []given {
	keys := make([]given, 0, len(n.members))
	places := make(map[string]int, len(n.members))
	for _, m := range n.members {
		called := name(m.key)
		i, known := places[called]
		if !known {
			i = len(keys)
			places[called] = i
			keys = append(keys, given{name: called})
		}
		keys[i].members = append(keys[i].members, m)
	}
	return keys
}

func (g given) first() member { return g.members[0] }
func (g given) last() member  { return g.members[len(g.members)-1] }

// listed returns all values as one list, if all are lists or objects, or else nil.
func (g given) listed() *node {
	all := &node{kind: syntax.List, pos: g.first().value.pos}
	for _, m := range g.members {
		switch m.value.kind {
		case syntax.List:
			all.list = append(all.list, m.value.list...)
		case syntax.Object:
			all.list = append(all.list, m.value)
		default:
			return nil
		}
	}
	return all
}

// value returns what an object's key has as its value, however often it is given.
func (n *node) value(g given) *node {
	if len(g.members) > 1 && n.blocks {
		if all := g.listed(); all != nil {
			return all
		}
	}
	return g.last().value
}

// asWritten is the name of a key for whom letters matter.
func asWritten(key string) string { return key }

// plain returns the value as encoding/json has it, for values that are passed
// on unread.
func (n *node) plain() any {
	switch n.kind {
	case syntax.Bool:
		return n.yes
	case syntax.Number:
		return json.Number(n.text)
	case syntax.String:
		return n.text
	case syntax.List:
		list := make([]any, len(n.list))
		for i, e := range n.list {
			list[i] = e.plain()
		}
		return list
	case syntax.Object:
		object := make(map[string]any, len(n.members))
		for _, g := range n.each(asWritten) {
			object[g.name] = n.value(g).plain()
		}
		return object
	}
	return nil
}

// places returns where the elements of a list of texts, or the entries of an
// object, stand.
func (n *node) places() (elements []Pos, entries map[string]Pos) {
	for _, e := range n.list {
		elements = append(elements, e.pos)
	}
	if len(n.members) > 0 {
		entries = make(map[string]Pos, len(n.members))
		for _, m := range n.members {
			entries[m.key] = m.pos
		}
	}
	return elements, entries
}

// inert reports whether the value asks for nothing: it is empty, or all that is
// in it is.
func (n *node) inert() bool {
	switch n.kind {
	case syntax.Bool:
		return !n.yes
	case syntax.Number:
		return strings.Trim(n.text, "0.") == ""
	case syntax.String:
		return n.text == ""
	case syntax.List:
		for _, e := range n.list {
			if !e.inert() {
				return false
			}
		}
	case syntax.Object:
		for _, m := range n.members {
			if !m.value.inert() {
				return false
			}
		}
	}
	return true
}

// The formats of files.
const (
	formatHCL  = "hcl"
	formatJSON = "json"
)

// parse turns the text of a file into an object. A text in HCL that begins with
// a brace is JSON, as HCL version 1 has it.
func parse(file, format string, text []byte) (*node, error) {
	if len(text) > MaxFileSize {
		return nil, fmt.Errorf("%s: %d bytes exceed the limit of %d for a configuration file", file, len(text), MaxFileSize)
	}
	text, err := charset.Decode(text)
	if fault, ok := errors.AsType[*charset.Error](err); ok {
		return nil, positionError{Pos{file, fault.Line, fault.Column}, fault.Text}
	}
	trimmed := bytes.TrimSpace(text)
	switch {
	case len(trimmed) == 0:
		return &node{kind: syntax.Object, pos: Pos{File: file, Line: 1, Column: 1}}, nil
	case format == formatJSON || trimmed[0] == '{':
		return buildTree(file, formatJSON, text)
	default:
		return buildTree(file, formatHCL, text)
	}
}

// buildTree parses UTF-8 text and returns its root object.
func buildTree(file, format string, text []byte) (*node, error) {
	walk := syntax.WalkHCL
	if format == formatJSON {
		walk = syntax.WalkJSON
	}
	at := func(p syntax.Pos) Pos { return Pos{file, p.Line, p.Column} }
	var stack []*node // one for each value of the path
	err := walk(text, MaxDepth, func(path []syntax.Value) error {
		depth := len(path) - 1
		v := path[depth]
		n := &node{kind: v.Kind, pos: at(v.Pos), text: v.Text, yes: v.Kind == syntax.Bool && v.Text == "true", blocks: format == formatHCL}
		stack = append(stack[:depth], n)
		switch {
		case depth == 0 && v.Kind != syntax.Object:
			return positionError{n.pos, "a configuration file must contain an object, not " + v.Kind.String()}
		case depth == 0:
		case path[depth-1].Kind == syntax.List:
			stack[depth-1].list = append(stack[depth-1].list, n)
		default:
			stack[depth-1].members = append(stack[depth-1].members, member{v.Key, at(v.KeyPos), n})
		}
		return v.Err
	})
	if invalid, ok := errors.AsType[*syntax.Error](err); ok {
		return nil, positionError{at(invalid.Pos), syntaxMessage(invalid, text)}
	}
	if err != nil {
		return nil, err
	}
	return stack[0], nil
}

// syntaxMessage returns the message of a syntax error in text, unless it could quote the
// credentials of a discovery entry.
func syntaxMessage(err *syntax.Error, text []byte) string {
	number := 0
	for line := range bytes.Lines(text) {
		if number++; number == err.Pos.Line && discover.Mentions(string(line)) {
			return `invalid syntax; check the commas, and write quotes inside a string as \" (the text is not shown because it may contain credentials)`
		}
	}
	return err.Text
}

// shorten truncates a value for an error message.
func shorten(text string) string {
	const most = 40
	if utf8.RuneCountInString(text) <= most {
		return text
	}
	return string([]rune(text)[:most]) + "…"
}

// positionError is an error at a place in a file.
type positionError struct {
	pos  Pos
	text string
}

// Error returns the place and what is wrong there.
func (e positionError) Error() string { return e.pos.String() + ": " + e.text }

// unlisted returns the element of a list of one object, and otherwise n. Tools that convert HCL to JSON write
// every block as such a list.
func (n *node) unlisted() *node {
	if n.kind == syntax.List && len(n.list) == 1 && n.list[0].kind == syntax.Object {
		return n.list[0]
	}
	return n
}

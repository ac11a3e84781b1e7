package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/text/charset"
	"github.com/muster-sd/muster/internal/text/syntax"
	"github.com/muster-sd/muster/internal/text/wording"
)

// Pos is a position in a configuration source. Lines and columns start at 1, and columns count
// characters rather than bytes.
type Pos struct {
	// File is the path of a file, or the name of another source, such as a flag.
	File string
	// Line is zero for a source without lines, such as a flag.
	Line, Column int
}

// String returns the position as in "a.hcl:3:5".
func (p Pos) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Column)
}

// node is a value in the syntax tree of an HCL or JSON file.
type node struct {
	kind syntax.Kind
	pos  Pos
	// text holds the value of a string, or a number in decimal notation.
	text    string
	yes     bool
	list    []*node
	members []member
	// blocks is true for nodes from HCL, where the lists and objects of a repeated key are combined
	// into one list. In JSON, the last value of a repeated key wins. The field is also set on the
	// list that results from combining repeated blocks.
	blocks bool
}

// member is a key of an object with its value. A key may occur several times.
type member struct {
	key   string
	pos   Pos
	value *node
}

// keyGroup groups all occurrences of one key in an object.
type keyGroup struct {
	name    string
	members []member
}

// each groups the members of an object by key, in order of first occurrence. Keys for which name
// returns the same string count as the same key.
func (n *node) each(name func(string) string) []keyGroup {
	keys := make([]keyGroup, 0, len(n.members))
	places := make(map[string]int, len(n.members))
	for _, m := range n.members {
		called := name(m.key)
		i, known := places[called]
		if !known {
			i = len(keys)
			places[called] = i
			keys = append(keys, keyGroup{name: called})
		}
		keys[i].members = append(keys[i].members, m)
	}
	return keys
}

func (g keyGroup) first() member { return g.members[0] }
func (g keyGroup) last() member  { return g.members[len(g.members)-1] }

// listed combines the values of all occurrences of the key into one list. It returns nil if any
// value is neither a list nor an object.
func (g keyGroup) listed() *node {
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

// value returns the effective value of the key g in the object n. For a repeated key, that is the
// combined list in HCL, and otherwise the last value.
func (n *node) value(g keyGroup) *node {
	if len(g.members) > 1 && n.blocks {
		if all := g.listed(); all != nil {
			return all
		}
	}
	return g.last().value
}

// asWritten returns key unchanged. Pass it to [node.each] for keys that are case-sensitive.
func asWritten(key string) string { return key }

// plain converts the node to the generic types of encoding/json. It is used for values of type
// [Any], which are passed on without being decoded.
func (n *node) plain() any {
	switch n.kind {
	case syntax.Bool:
		return n.yes
	case syntax.Number:
		return json.Number(n.text)
	case syntax.String:
		return n.text
	case syntax.List:
		return convertList(n.list, (*node).plain)
	case syntax.Object:
		object := make(map[string]any, len(n.members))
		for _, g := range n.each(asWritten) {
			object[g.name] = n.value(g).plain()
		}
		return object
	}
	return nil
}

// places returns the source positions of the elements of a list, or of the entries of an object.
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

// inert reports whether the value is null, false, zero or empty, or contains only such values.
func (n *node) inert() bool {
	switch n.kind {
	case syntax.Bool:
		return !n.yes
	case syntax.Number:
		return strings.Trim(n.text, "0.") == ""
	case syntax.String:
		return n.text == ""
	case syntax.List:
		return !slices.ContainsFunc(n.list, func(e *node) bool { return !e.inert() })
	case syntax.Object:
		return !slices.ContainsFunc(n.members, func(m member) bool { return !m.value.inert() })
	}
	return true
}

// The formats of configuration files.
const (
	formatHCL  = "hcl"
	formatJSON = "json"
)

// parse parses the text of a configuration file, and returns its root object. As in HCL version 1,
// HCL text that begins with a brace is parsed as JSON.
//
// The text is first converted to UTF-8 without a byte-order mark, and its line endings are
// normalized, so that positions in errors match what an editor shows. Encodings other than UTF-8
// and UTF-16 are rejected, because a wrong guess of the code page would silently alter names.
func parse(file, format string, text []byte) (*node, error) {
	if len(text) > MaxFileSize {
		return nil, fmt.Errorf("%s: %d bytes exceed the limit of %d for a configuration file", file, len(text), MaxFileSize)
	}
	text, err := charset.Decode(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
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
	var stack []*node // the nodes from the root to the current value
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

// syntaxMessage returns the message for a syntax error in text. If the offending line mentions a
// cloud auto-join entry, it returns a generic message, because the parser's message could quote
// credentials.
func syntaxMessage(err *syntax.Error, text []byte) string {
	number := 0
	for line := range bytes.Lines(text) {
		if number++; number == err.Pos.Line && autojoin.Mentions(string(line)) {
			return `invalid syntax; check the commas, and write quotes inside a string as \" (the text is not shown because it may contain credentials)`
		}
	}
	return err.Text
}

// shorten truncates a value for an error message.
func shorten(text string) string { return wording.Shorten(text, maxQuoted, "…") }

// positionError is an error at a position in a configuration source.
type positionError struct {
	pos  Pos
	text string
}

// Error returns the position, followed by the message.
func (e positionError) Error() string { return e.pos.String() + ": " + e.text }

// unlisted returns the object inside n if n is a list with exactly one object, and otherwise n.
// Tools that convert HCL to JSON wrap every block in such a list.
func (n *node) unlisted() *node {
	if n.kind == syntax.List && len(n.list) == 1 && n.list[0].kind == syntax.Object {
		return n.list[0]
	}
	return n
}

package syntax

import (
	"strconv"

	"github.com/hashicorp/hcl/hcl/scanner"
	"github.com/hashicorp/hcl/hcl/token"
)

// Assignment locates the assignment of a string or a list of strings, so that a program can edit it.
type Assignment struct {
	// Start is the byte offset of the key. Value and End are the offsets of the start and the end
	// of the value.
	Start, Value, End int
	// Strings holds the assigned strings. Comments holds the comments inside a list.
	Strings, Comments []string
}

// ScanAssignment scans the assignment whose key is at the given position in text, which must be
// valid HCL. base is added to the returned offsets.
func ScanAssignment(text []byte, key Pos, base int) (s Assignment, ok bool) {
	in := scanner.New(text)
	in.Error = func(token.Pos, string) {} // ignore errors, because the text is known to be valid
	t := in.Scan()
	for t.Type != token.EOF && (t.Pos.Line != key.Line || t.Pos.Column != key.Column) {
		t = in.Scan()
	}
	s.Start = base + t.Pos.Offset
	for list := false; ; {
		t = in.Scan()
		s.End = base + t.Pos.Offset + len(t.Text)
		if !list {
			s.Value = base + t.Pos.Offset
		}
		switch t.Type {
		case token.ASSIGN, token.COMMA:
		case token.LBRACK:
			if list {
				return s, false
			}
			list = true
		case token.COMMENT:
			if list {
				s.Comments = append(s.Comments, t.Text)
			}
		case token.STRING:
			value, err := strconv.Unquote(t.Text)
			s.Strings = append(s.Strings, value)
			if err != nil || !list {
				return s, err == nil
			}
		default:
			return s, t.Type == token.RBRACK
		}
	}
}

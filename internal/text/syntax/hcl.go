package syntax

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/hcl/scanner"
	hclstrconv "github.com/hashicorp/hcl/hcl/strconv"
	"github.com/hashicorp/hcl/hcl/token"
)

// WalkHCL parses a document in HCL version 1, whose values may be nested maxDepth levels
// below the root. A block with labels is reported as nested objects.
//
//	body   = { item [ "," ] }
//	item   = key "=" value | key { key } object
//	key    = IDENT | STRING
//	value  = NUMBER | FLOAT | BOOL | STRING | HEREDOC | list | object
//	list   = "[" [ value { "," value } [ "," ] ] "]"
//	object = "{" body "}"
func WalkHCL(text []byte, maxDepth int, visit Visitor) error {
	p := &hclParser{visit: visit, maxDepth: maxDepth, scanner: scanner.New(text)}
	p.scanner.Error = func(pos token.Pos, problem string) {
		if p.err == nil {
			p.err = &Error{position(pos), "HCL: " + explain(problem, text[min(pos.Offset, len(text)):])}
		}
	}
	if err := p.enter(Value{Kind: Object, Pos: Pos{1, 1}}); err != nil {
		return err
	}
	return p.body(token.EOF)
}

type hclParser struct {
	walker
	scanner *scanner.Scanner
	tok     token.Token
	err     error // the first error of the scanner, which continues after errors
}

func position(pos token.Pos) Pos { return Pos{pos.Line, max(pos.Column, 1)} }

// next advances to the next token that is not a comment. After a scanner error the token is
// ILLEGAL, which no production accepts.
func (p *hclParser) next() {
	p.tok = p.scanner.Scan()
	for p.tok.Type == token.COMMENT {
		p.tok = p.scanner.Scan()
	}
	if p.err != nil {
		p.tok.Type = token.ILLEGAL
	}
}

// unexpected returns an error about the current token.
func (p *hclParser) unexpected(wanted string) error {
	if p.err != nil {
		return p.err
	}
	found := excerpt(p.tok.Text)
	if p.tok.Type == token.EOF {
		found = "the end of the input"
	}
	// Add a hint about unbalanced brackets. The object of a block's label starts at the label and
	// has no brace of its own, so no bracket is reported as unclosed directly after a label.
	switch open := p.path[len(p.path)-1]; {
	case p.tok.Type == token.EOF && len(p.path) > 1 && wanted != afterLabel:
		found += fmt.Sprintf(" (the bracket at line %d, column %d is not closed)", open.Pos.Line, open.Pos.Column)
	case (p.tok.Type == token.RBRACE || p.tok.Type == token.RBRACK) && len(p.path) == 1:
		found += " (there is no matching opening bracket)"
	case p.tok.Type == token.IDENT:
		found += quotesHint
	}
	return &Error{position(p.tok.Pos), "HCL: expected " + wanted + ", not " + found}
}

const afterLabel = "{ after a block label"

// explain adds a hint or the offending character to an error message of the scanner. rest is the
// input from that character on.
func explain(problem string, rest []byte) string {
	if problem == "illegal char escape" {
		return `illegal escape sequence (write a backslash in a string twice, as in "\\d")`
	}
	c, size := utf8.DecodeRune(rest)
	if problem != "illegal char" || size == 0 {
		return problem
	}
	switch c {
	case '\'':
		return "illegal character '" + quotesHint
	case ':':
		return "illegal character : (use = between a key and its value)"
	case ';':
		return "illegal character ; (separate items with commas or newlines)"
	}
	return illegalCharacter(c)
}

// body parses the items after the current token, and stops at end.
func (p *hclParser) body(end token.Type) error {
	for p.next(); p.tok.Type != end; {
		if err := p.item(false); err != nil {
			return err
		}
		if p.tok.Type == token.COMMA {
			p.next()
		}
	}
	return nil
}

func (p *hclParser) atKey() bool { return p.tok.Type == token.IDENT || p.tok.Type == token.STRING }

// item parses a key, or a label of a block, and everything that belongs to it.
func (p *hclParser) item(isLabel bool) (err error) {
	if !p.atKey() {
		return p.unexpected("a key")
	}
	v := Value{Key: p.tok.Text, KeyPos: position(p.tok.Pos)}
	if p.tok.Type == token.STRING {
		v.Key, err = p.unquote()
		if err != nil {
			return err
		}
	}
	switch p.next(); {
	case p.atKey():
		v.Kind, v.Pos = Object, position(p.tok.Pos)
		if err := p.enter(v); err != nil {
			return err
		}
		defer p.leave()
		return p.item(true)
	case p.tok.Type == token.LBRACE:
		return p.value(v)
	case isLabel:
		return p.unexpected(afterLabel)
	case p.tok.Type == token.ASSIGN:
		p.next()
		return p.value(v)
	}
	return p.unexpected("= or { after the key " + excerpt(v.Key))
}

// value parses the value at the current token. If the value belongs to an object, the caller has
// already set its key in v.
func (p *hclParser) value(v Value) (err error) {
	v.Pos = position(p.tok.Pos)
	switch p.tok.Type {
	case token.BOOL:
		v.Kind, v.Text = Bool, p.tok.Text
	case token.NUMBER, token.FLOAT:
		v.Kind = Number
		v.Text, v.Err = p.number()
	case token.STRING:
		v.Kind = String
		v.Text, err = p.unquote()
		if err != nil {
			return err
		}
	case token.HEREDOC:
		v.Kind, v.Text = String, p.heredoc()
	case token.LBRACK:
		v.Kind = List
	case token.LBRACE:
		v.Kind = Object
	default:
		return p.unexpected("a value")
	}
	if err := p.enter(v); err != nil {
		return err
	}
	defer p.leave()
	switch v.Kind {
	case List:
		err = p.list()
	case Object:
		err = p.body(token.RBRACE)
	}
	if err == nil {
		p.next()
	}
	return err
}

// list parses the elements after the current token, and stops at the closing bracket.
func (p *hclParser) list() error {
	for p.next(); p.tok.Type != token.RBRACK; {
		if err := p.value(Value{}); err != nil {
			return err
		}
		if p.tok.Type == token.COMMA {
			p.next()
		} else if p.tok.Type != token.RBRACK {
			return p.unexpected("a comma or ] after a list element")
		}
	}
	return nil
}

// number converts the current token to JSON notation. HCL also has octal and hexadecimal
// numbers, "1." and ".5". The library's Token.Value panics on "1e".
func (p *hclParser) number() (string, error) {
	if p.tok.Type == token.NUMBER {
		i, err := strconv.ParseInt(p.tok.Text, 0, 64)
		if err != nil {
			return "", p.unexpected("a number of at most 64 bits")
		}
		return strconv.FormatInt(i, 10), nil
	}
	f, err := strconv.ParseFloat(p.tok.Text, 64)
	if err != nil {
		return "", p.unexpected("a number")
	}
	return strconv.FormatFloat(f, 'g', -1, 64), nil
}

func (p *hclParser) unquote() (string, error) {
	text, err := hclstrconv.Unquote(p.tok.Text)
	if err != nil || !utf8.ValidString(text) {
		return "", p.unexpected("a string with valid escape sequences")
	}
	return text, nil
}

// heredoc returns the content of the current heredoc. With <<-, the indentation of the
// closing marker is removed if every line has it. The library's Token.Value truncates a
// heredoc whose closing marker is indented.
func (p *hclParser) heredoc() string {
	first, rest, _ := strings.Cut(p.tok.Text, "\n")
	rest = strings.TrimSuffix(rest, "\n")
	end := strings.LastIndexByte(rest, '\n') + 1
	body, last := rest[:end], rest[end:]
	if !strings.HasPrefix(first, "<<-") {
		return body
	}
	indent := last[:len(last)-len(strings.TrimLeft(last, " \t"))]
	lines := strings.SplitAfter(body, "\n")
	for i, line := range lines {
		if line != "" && !strings.HasPrefix(line, indent) {
			return body
		}
		lines[i] = strings.TrimPrefix(line, indent)
	}
	return strings.Join(lines, "")
}

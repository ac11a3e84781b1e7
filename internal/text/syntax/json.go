package syntax

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"io"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// WalkJSON parses a JSON document (RFC 8259), whose values may be nested maxDepth levels
// below the root.
func WalkJSON(text []byte, maxDepth int, visit Visitor) error {
	decoder := jsontext.NewDecoder(bytes.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	p := &jsonParser{visit: visit, maxDepth: maxDepth, text: text, decoder: decoder, pos: Pos{1, 1}}
	if err := p.value(Value{}); err != nil {
		return err
	}
	at := p.seek(int(p.decoder.InputOffset()))
	if _, err := p.decoder.ReadToken(); !errors.Is(err, io.EOF) {
		return &Error{at, "unexpected text after the end of the object"}
	}
	return nil
}

type jsonParser struct {
	walker
	text    []byte
	decoder *jsontext.Decoder
	// offset and pos locate the last token. seek resumes counting lines there, so that the total
	// cost is linear in the input size.
	offset int
	pos    Pos
}

// seek returns the position of the first token at or after an offset.
func (p *jsonParser) seek(at int) Pos {
	for at < len(p.text) && strings.IndexByte(" \t\r\n,:", p.text[at]) >= 0 {
		at++
	}
	skipped := p.text[p.offset:at]
	if lines := bytes.Count(skipped, []byte("\n")); lines > 0 {
		p.pos.Line += lines
		p.pos.Column = 1
		skipped = skipped[bytes.LastIndexByte(skipped, '\n')+1:]
	}
	p.pos.Column += utf8.RuneCount(skipped)
	p.offset = at
	return p.pos
}

// token returns the next token and its position. The token is valid until the next use of the decoder.
func (p *jsonParser) token() (jsontext.Token, Pos, error) {
	at := p.seek(int(p.decoder.InputOffset()))
	token, err := p.decoder.ReadToken()
	if err == nil {
		return token, at, nil
	}
	fault, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok || errors.Is(err, io.ErrUnexpectedEOF) {
		return token, at, &Error{p.seek(len(p.text)), "the input ends in the middle of a value"}
	}
	return token, at, &Error{at, "JSON: " + p.explain(fault)}
}

// explain describes a syntax error in the next token, with its likely cause.
func (p *jsonParser) explain(fault *jsontext.SyntacticError) string {
	text := fault.Err.Error()
	first, _ := utf8.DecodeRune(p.text[p.offset:])
	separators := bytes.TrimSpace(p.text[p.decoder.InputOffset():p.offset])
	container, length := p.decoder.StackIndex(p.decoder.StackDepth())
	afterKey := container == jsontext.KindBeginObject && length%2 == 1
	switch closes := first == '}' || first == ']'; {
	case first > unicode.MaxASCII && p.offset < len(p.text):
		return illegalCharacter(first)
	case first == '/' || first == '#':
		return text + " (JSON has no comments)"
	case first == '\'' || first == '\\':
		return text + quotesHint
	case closes && !afterKey && string(separators) == ",":
		return "invalid character " + strconv.QuoteRune(first) + " (remove the trailing comma)"
	case !closes && strings.Contains(text, "(expecting ',' or"):
		return text + " (is a comma missing before it?)"
	}
	return text
}

// checkSurrogates returns an error if the decoder replaced an unpaired surrogate in s,
// the last token.
func (p *jsonParser) checkSurrogates(s string) error {
	if !strings.ContainsRune(s, utf8.RuneError) {
		return nil
	}
	raw := string(p.text[p.offset:p.decoder.InputOffset()])
	if strings.ContainsRune(raw, utf8.RuneError) || strings.Contains(strings.ToLower(raw), `\ufffd`) {
		return nil
	}
	return &Error{p.pos, "the string contains an unpaired surrogate"}
}

// value parses the next value. If the value belongs to an object, the caller has already set its
// key in v.
func (p *jsonParser) value(v Value) error {
	token, at, err := p.token()
	if err != nil {
		return err
	}
	v.Pos = at
	switch token.Kind() { // the decoder rejects a closing delimiter in place of a value
	case jsontext.KindTrue, jsontext.KindFalse:
		v.Kind, v.Text = Bool, token.String()
	case jsontext.KindString:
		v.Kind, v.Text = String, token.String()
		v.Err = cmp.Or(v.Err, p.checkSurrogates(v.Text))
	case jsontext.KindNumber:
		v.Kind, v.Text = Number, token.String()
	case jsontext.KindBeginArray:
		v.Kind = List
	case jsontext.KindBeginObject:
		v.Kind = Object
	}
	if err := p.enter(v); err != nil {
		return err
	}
	defer p.leave()
	if v.Kind != List && v.Kind != Object {
		return nil
	}
	return p.children(v.Kind)
}

// children parses the content of a list or an object, and its closing delimiter.
func (p *jsonParser) children(parent Kind) error {
	for p.more() {
		var child Value
		if parent == Object {
			token, at, err := p.token()
			if err != nil {
				return err
			}
			key := token.String() // the decoder accepts only strings as keys
			child = Value{Key: key, KeyPos: at, Err: p.checkSurrogates(key)}
		}
		if err := p.value(child); err != nil {
			return err
		}
	}
	_, _, err := p.token()
	return err
}

// more reports whether the current list or object has another element. If the input is invalid
// there, the next call of token returns the error.
func (p *jsonParser) more() bool {
	next := p.decoder.PeekKind()
	return next != jsontext.KindEndArray && next != jsontext.KindEndObject
}

package syntax

import (
	"bytes"
	"cmp"
	"encoding/json"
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
	p := &jsonParser{walker: walker{visit: visit, maxDepth: maxDepth}, text: text, decoder: json.NewDecoder(bytes.NewReader(text)), pos: Pos{1, 1}}
	p.decoder.UseNumber()
	if err := p.value(Value{}); err != nil {
		return err
	}
	at := p.seek(int(p.decoder.InputOffset()))
	if _, err := p.decoder.Token(); !errors.Is(err, io.EOF) {
		return &Error{at, "unexpected text after the end of the object"}
	}
	return nil
}

type jsonParser struct {
	walker
	text    []byte
	decoder *json.Decoder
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

// token returns the next token and its position.
func (p *jsonParser) token() (json.Token, Pos, error) {
	at := p.seek(int(p.decoder.InputOffset()))
	token, err := p.decoder.Token()
	if err == nil {
		return token, at, nil
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, at, &Error{p.seek(len(p.text)), "the input ends in the middle of a value"}
	}
	// Name the whole character in the error, because encoding/json reports only its first byte.
	if c, _ := utf8.DecodeRune(p.text[p.offset:]); c > unicode.MaxASCII {
		return nil, at, &Error{at, "JSON: " + illegalCharacter(c)}
	}
	return nil, at, &Error{at, "JSON: " + err.Error() + jsonHint(err.Error())}
}

// checkSurrogates returns an error if encoding/json replaced an unpaired surrogate in s,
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

// jsonHint returns the likely cause of an error message of encoding/json.
func jsonHint(text string) string {
	char, where, _ := strings.Cut(strings.TrimPrefix(text, "invalid character "), "' ")
	switch char = strings.TrimSuffix(strings.TrimPrefix(char, "'"), "'"); {
	case char == "/" || char == "#":
		return " (JSON has no comments)"
	case (char == "}" || char == "]") && strings.HasPrefix(where, "looking for beginning"):
		return " (remove the trailing comma)"
	case char == "}" || char == "]":
	case strings.HasPrefix(where, "after object key:value pair"), strings.HasPrefix(where, "after array element"):
		return " (is a comma missing before it?)"
	case char == `\'`, char == `\`:
		return quotesHint
	}
	return ""
}

// value parses the next value. If the value belongs to an object, the caller has already set its
// key in v.
func (p *jsonParser) value(v Value) error {
	token, at, err := p.token()
	if err != nil {
		return err
	}
	v.Pos = at
	switch t := token.(type) {
	case bool:
		v.Kind, v.Text = Bool, strconv.FormatBool(t)
	case string:
		v.Kind, v.Text, v.Err = String, t, cmp.Or(v.Err, p.checkSurrogates(t))
	case json.Number:
		v.Kind, v.Text = Number, t.String()
	case json.Delim: // the decoder rejects a closing delimiter in place of a value
		v.Kind = List
		if t == '{' {
			v.Kind = Object
		}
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
	for p.decoder.More() {
		var child Value
		if parent == Object {
			token, at, err := p.token()
			if err != nil {
				return err
			}
			key, _ := token.(string) // the decoder rejects other keys
			child = Value{Key: key, KeyPos: at, Err: p.checkSurrogates(key)}
		}
		if err := p.value(child); err != nil {
			return err
		}
	}
	_, _, err := p.token()
	return err
}

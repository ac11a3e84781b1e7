// Package charset decodes text files in UTF-8 or UTF-16 and normalizes their line endings.
//
// The decoders in golang.org/x/text replace invalid input with U+FFFD, which would silently
// alter a name, a secret or an ACL rule. This package reports the line and column instead.
package charset

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// Error reports where a text is not valid in a supported encoding, and how to fix that. Lines and
// columns start at 1, and columns count characters.
type Error struct {
	Line, Column int
	Text         string
}

// Error returns the line and column, followed by the message.
func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Text)
}

// Decode converts raw to UTF-8 with Unix line endings, as described at [NewReader].
func Decode(raw []byte) ([]byte, error) {
	return io.ReadAll(NewReader(bytes.NewReader(raw)))
}

// NewReader returns a reader that converts the text from r to UTF-8, without a byte-order mark and
// with "\n" as the line ending. The input may be UTF-8 or UTF-16, and its lines may end in "\r\n",
// "\n" or "\r". Reading fails with an [*Error] at invalid input or a NUL character.
func NewReader(r io.Reader) io.Reader {
	return &reader{in: bufio.NewReader(r), line: 1}
}

type reader struct {
	in *bufio.Reader
	// character decodes the next character of the input. It is nil until the encoding has been
	// detected.
	character    func() (rune, error)
	line, column int // position of the last decoded character
	afterReturn  bool
	decoded      []byte // output that Read has not returned yet
	err          error  // returned once decoded is empty
}

// chunk is how many bytes are decoded at once.
const chunk = 4096

// Read returns the text that is available, and blocks only if there is none.
func (r *reader) Read(p []byte) (int, error) {
	if len(r.decoded) == 0 && r.err == nil && len(p) > 0 {
		r.fill()
	}
	if len(r.decoded) == 0 && len(p) > 0 {
		return 0, r.err
	}
	n := copy(p, r.decoded)
	r.decoded = r.decoded[n:]
	return n, nil
}

func (r *reader) fill() {
	if r.character == nil {
		r.character, r.err = r.detect()
	}
	r.decoded = make([]byte, 0, chunk+utf8.UTFMax)
	for r.err == nil && len(r.decoded) < chunk && (len(r.decoded) == 0 || r.in.Buffered() > 0) {
		r.column++
		c, err := r.character()
		if err == nil && c == 0 {
			err = r.fault("unexpected NUL byte; part of the text may be in another encoding; save it as UTF-8")
		}
		if err != nil {
			r.err = err
			return
		}
		// Treat "\r\n" as a single line ending.
		half := c == '\n' && r.afterReturn
		r.afterReturn = c == '\r'
		if c == '\r' {
			c = '\n'
		}
		if !half {
			r.decoded = utf8.AppendRune(r.decoded, c)
		}
		if c == '\n' {
			r.column = 0
			if !half {
				r.line++
			}
		}
	}
}

// detect determines the encoding, skips any byte-order mark, and returns the function that decodes
// one character. Without a mark, it recognizes UTF-16 by a zero byte in the first character. That
// works because every file that Muster reads begins with an ASCII character.
func (r *reader) detect() (func() (rune, error), error) {
	begin, err := r.in.Peek(4)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	has := func(mark string) bool { return bytes.HasPrefix(begin, []byte(mark)) }
	skip := func(n int) { _, _ = r.in.Discard(n) } // cannot fail: Peek buffered the bytes
	switch {
	case has("\xff\xfe\x00\x00"), has("\x00\x00\xfe\xff"):
		r.column = 1
		return nil, r.fault("UTF-32 is not supported: save it as UTF-8")
	case has("\xef\xbb\xbf"):
		skip(3)
	case has("\xff\xfe"):
		skip(2)
		return r.little, nil
	case has("\xfe\xff"):
		skip(2)
		return r.big, nil
	case len(begin) > 1 && begin[0] != 0 && begin[1] == 0:
		return r.little, nil
	case len(begin) > 1 && begin[0] == 0 && begin[1] != 0:
		return r.big, nil
	}
	return r.utf8, nil
}

func (r *reader) utf8() (rune, error) {
	c, size, err := r.in.ReadRune()
	if err == nil && c == utf8.RuneError && size == 1 {
		_ = r.in.UnreadRune() // cannot fail right after ReadRune
		wrong, _ := r.in.ReadByte()
		return 0, r.fault(fmt.Sprintf("the text is not UTF-8 (byte 0x%02X), but probably in the system's regional encoding: save it as UTF-8", wrong))
	}
	return c, err
}

func (r *reader) little() (rune, error) {
	return r.utf16(func(b [2]byte) rune { return rune(b[0]) | rune(b[1])<<8 })
}

func (r *reader) big() (rune, error) {
	return r.utf16(func(b [2]byte) rune { return rune(b[0])<<8 | rune(b[1]) })
}

// utf16 decodes one character, which consists of one or two UTF-16 code units (RFC 2781 §2.2).
func (r *reader) utf16(join func([2]byte) rune) (rune, error) {
	var units [2]rune
	for i := range units {
		var b [2]byte
		switch _, err := io.ReadFull(r.in, b[:]); {
		case errors.Is(err, io.ErrUnexpectedEOF) || (errors.Is(err, io.EOF) && i == 1):
			return 0, r.fault("the text is in UTF-16 and ends in the middle of a character: save it again, as UTF-8")
		case err != nil:
			return 0, err
		}
		units[i] = join(b)
		if i == 0 && !utf16.IsSurrogate(units[0]) {
			return units[0], nil
		}
	}
	c := utf16.DecodeRune(units[0], units[1])
	if c == utf8.RuneError {
		return 0, r.fault("the text is in UTF-16 and contains an unpaired surrogate: save it again, as UTF-8")
	}
	return c, nil
}

// fault returns an error at the position of the current character.
func (r *reader) fault(text string) error { return &Error{r.line, r.column, text} }

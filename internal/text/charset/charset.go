// Package charset decodes text files in UTF-8 or UTF-16 and normalizes their line endings.
package charset

import (
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrNotUTF8 reports invalid UTF-8. Replacing the invalid bytes instead would silently alter a name,
// a secret or an ACL rule. The library does replace an unpaired surrogate in UTF-16.
var ErrNotUTF8 = errors.New("the text is not UTF-8, but probably in the system's regional encoding: save it as UTF-8")

// Decode converts raw to UTF-8 with Unix line endings, as described at [NewReader].
func Decode(raw []byte) ([]byte, error) {
	return io.ReadAll(NewReader(bytes.NewReader(raw)))
}

// NewReader returns a reader that converts the text from r to UTF-8, without a byte-order mark and
// with "\n" as the line ending. The input may be UTF-8, or UTF-16 with a byte-order mark, and its
// lines may end in "\r\n", "\n" or "\r". Reading fails with [ErrNotUTF8] at invalid UTF-8.
func NewReader(r io.Reader) io.Reader {
	// The validator is a step of its own, because BOMOverride skips its fallback after a mark.
	return &reader{decoded: transform.NewReader(r, transform.Chain(unicode.BOMOverride(transform.Nop), encoding.UTF8Validator))}
}

type reader struct {
	decoded     io.Reader
	afterReturn bool
}

// Read reads decoded text, and converts its line endings.
func (r *reader) Read(p []byte) (int, error) {
	n, err := r.decoded.Read(p)
	out := p[:0]
	for _, c := range p[:n] {
		if c == '\r' {
			out = append(out, '\n')
		} else if c != '\n' || !r.afterReturn {
			out = append(out, c)
		}
		r.afterReturn = c == '\r'
	}
	if errors.Is(err, encoding.ErrInvalidUTF8) {
		err = ErrNotUTF8
	}
	return len(out), err
}

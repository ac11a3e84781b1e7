package cli

import (
	"fmt"
	"io"
)

// escaper is a writer that replaces control characters with escape sequences, so that a terminal
// does not interpret them. Tabs and line endings are left unchanged. Valid JSON remains valid.
type escaper struct {
	to io.Writer
	// afterC1Lead is set if the previous byte was c1Lead, which begins the UTF-8 encoding of the C1
	// control characters (U+0080 to U+009F). That byte is held back until the next byte is known.
	afterC1Lead bool
}

const c1Lead = 0xc2

func (e *escaper) Write(text []byte) (int, error) {
	out := make([]byte, 0, len(text))
	for i, b := range text {
		lead := e.afterC1Lead
		e.afterC1Lead = b == c1Lead
		if lead && (b < 0x80 || b > 0x9f) {
			out, lead = append(out, c1Lead), false
		}
		switch {
		case e.afterC1Lead:
		case lead || b == 0x7f:
			out = fmt.Appendf(out, `\u%04x`, b)
		case b >= ' ' || b == '\t' || b == '\n' || (b == '\r' && i+1 < len(text) && text[i+1] == '\n'):
			out = append(out, b)
		default:
			out = fmt.Appendf(out, `\x%02x`, b)
		}
	}
	if _, err := e.to.Write(out); err != nil {
		return 0, err
	}
	return len(text), nil
}

// Verbatim returns the writer behind [Streams.Out] that does not escape control characters. Use it
// to print stored data that must not be altered.
func Verbatim(out io.Writer) io.Writer {
	if e, ok := out.(*escaper); ok {
		return e.to
	}
	return out
}

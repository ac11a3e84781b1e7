package cli

import (
	"fmt"
	"io"
)

// escaper replaces the control characters that a terminal would interpret, except tabs and line ends.
// Valid JSON stays valid.
type escaper struct {
	to io.Writer
	// lead is set after the first byte of a UTF-8 sequence that may be a C1 control.
	lead bool
}

const c1Lead = 0xc2

func (e *escaper) Write(text []byte) (int, error) {
	out := make([]byte, 0, len(text))
	for i, b := range text {
		lead := e.lead
		e.lead = b == c1Lead
		if lead && (b < 0x80 || b > 0x9f) {
			out, lead = append(out, c1Lead), false
		}
		switch {
		case e.lead:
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

// Verbatim returns [Streams.Out] without its escaping of control characters, for stored data that must
// arrive unchanged.
func Verbatim(out io.Writer) io.Writer {
	if e, ok := out.(*escaper); ok {
		return e.to
	}
	return out
}

package cli

import (
	"strings"
	"testing"
)

func TestEscaper(t *testing.T) {
	for want, writes := range map[string][]string{
		"a\tb\r\nc°\n":     {"a\tb\r\nc\xc2", "\xb0\n"},
		`\x1b[2J\x0dx\x07`: {"\x1b[2J\rx\a"},
		`\u009b2J\u007f`:   {"\xc2", "\x9b2J\x7f"},
	} {
		var got strings.Builder
		e := &escaper{to: &got}
		for _, text := range writes {
			e.Write([]byte(text))
		}
		if got.String() != want {
			t.Errorf("got %q, want %q", got.String(), want)
		}
	}
}

package charset

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

// wide encodes text in UTF-16. low is the position of the low byte: 0 for little-endian, and 1 for
// big-endian.
func wide(text string, low int) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		pair := [2]byte{byte(unit >> 8), byte(unit >> 8)}
		pair[low] = byte(unit)
		b = append(b, pair[:]...)
	}
	return string(b)
}

func TestDecode(t *testing.T) {
	const plain = "name = \"Zürich 🛰\"\n\n# end"
	tests := []struct{ saved, raw, want string }{
		{"as UTF-8", plain, plain},
		{"with a mark", "\xef\xbb\xbf" + plain, plain},
		{"as UTF-16, low byte first", "\xff\xfe" + wide(plain, 0), plain},
		{"as UTF-16, high byte first", "\xfe\xff" + wide(plain, 1), plain},
		{"on Windows", strings.ReplaceAll(plain, "\n", "\r\n"), plain},
		{"on Windows as UTF-16", "\xff\xfe" + wide(strings.ReplaceAll(plain, "\n", "\r\n"), 0), plain},
		{"on an old Mac", strings.ReplaceAll(plain, "\n", "\r"), plain},
		{"with all kinds of lines", "a\r\nb\rc\n\r\n\r\rd", "a\nb\nc\n\n\n\nd"},
		{"without anything", "", ""},
		{"with a mark alone", "\xff\xfe", ""},
		{"with one letter", "a", "a"},
		{"with the sign of what cannot be shown", "a\ufffd", "a\ufffd"},
		{"longer than is read at once", strings.Repeat("é\r\n", 4096), strings.Repeat("é\n", 4096)},
	}
	for _, test := range tests {
		t.Run(test.saved, func(t *testing.T) {
			got, err := Decode([]byte(test.raw))
			if err != nil || string(got) != test.want {
				t.Errorf("got %.60q, %v, want %.60q", got, err, test.want)
			}
			if err := iotest.TestReader(NewReader(iotest.OneByteReader(strings.NewReader(test.raw))), []byte(test.want)); err != nil {
				t.Errorf("byte by byte: %v", err)
			}
		})
	}
}

func TestInvalidUTF8(t *testing.T) {
	for name, raw := range map[string]string{
		"Windows-1252":          "a\r\n# é Z\xfcrich",
		"GBK":                   "# \xb7\xfe\xce\xf1",
		"after a mark":          "\ufeffZ\xfcrich",
		"a truncated character": "Z\xc3",
	} {
		if _, err := Decode([]byte(raw)); !errors.Is(err, ErrNotUTF8) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// The reader returns available input without waiting for more, and passes on the errors of the
// underlying reader.
func TestReaderWaitsForNothing(t *testing.T) {
	in, out := io.Pipe()
	go func() {
		_, _ = out.Write([]byte("first\r\n"))
		_ = out.CloseWithError(iotest.ErrTimeout)
	}()
	r := NewReader(in)
	text := make([]byte, 100)
	if n, err := r.Read(text); string(text[:n]) != "first\n" || err != nil {
		t.Errorf("got %q, %v", text[:n], err)
	}
	if _, err := r.Read(text); !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("got %v", err)
	}
}

// For any input that Decode accepts, the output is valid UTF-8, and decoding it again changes
// nothing.
func FuzzDecode(f *testing.F) {
	for _, text := range []string{"a\r\nb", "\xff\xfea\x00", "\xfe\xff\x00a", "\xef\xbb\xbfa", "Z\xfcrich", "\x00a\xd8\x00\xdc\x00"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		text, err := Decode(raw)
		if err != nil {
			return
		}
		if !utf8.Valid(text) || bytes.ContainsAny(text, "\r") {
			t.Errorf("%q gives %q", raw, text)
		}
		if again, err := Decode(text); err != nil || !bytes.Equal(again, bytes.TrimPrefix(text, []byte("\ufeff"))) {
			t.Errorf("%q gives %q and then %q, %v", raw, text, again, err)
		}
	})
}

package cli

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/diff"
)

// Diff returns the differences between two texts in the unified format, with control characters
// escaped. For data that is not UTF-8, it reports only the sizes. The time for n lines is in
// O(n log n), however much the texts differ.
func Diff(oldName string, older []byte, newName string, newer []byte) string {
	var out strings.Builder
	fmt.Fprintf(&out, "--- %s\n+++ %s\n", Printable(oldName), Printable(newName))
	if !utf8.Valid(older) || !utf8.Valid(newer) {
		fmt.Fprintf(&out, "Binary value changed from %d to %d bytes.\n", len(older), len(newer))
		return out.String()
	}
	// Most values have no final newline. Mention its absence only if the other text has one.
	if newline := []byte("\n"); !bytes.HasSuffix(older, newline) && !bytes.HasSuffix(newer, newline) {
		older, newer = terminated(older), terminated(newer)
	}
	_, hunks, _ := strings.Cut(string(diff.Diff("old", older, "new", newer)), "\n+++ new\n")
	for line := range strings.Lines(hunks) {
		out.WriteString(Printable(strings.TrimSuffix(line, "\n")) + "\n")
	}
	return out.String()
}

// terminated returns a copy of text with a final newline. An empty text stays empty.
func terminated(text []byte) []byte {
	if len(text) == 0 {
		return nil
	}
	return append(slices.Clip(text), '\n')
}

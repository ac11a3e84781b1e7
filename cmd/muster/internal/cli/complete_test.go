package cli

import (
	"strings"
	"testing"
)

// A completion that has been escaped for bash parses back to the same word, inside every kind of
// quotes.
func FuzzBashLine(f *testing.F) {
	for _, word := range []string{"a b", `$(rm -rf .)`, "x=y:z", `"'\`, "käse", "~", "!x", "-a=b c"} {
		f.Add(word)
	}
	f.Fuzz(func(t *testing.T, word string) {
		readBashLine(word, bashBreaks)
		if strings.ContainsFunc(word, unprintable) {
			return // never offered as a completion
		}
		for _, before := range []string{"muster kv get ", `muster kv get "`, "muster kv get '"} {
			line := readBashLine(before, bashBreaks)
			put, ok := line.insert(word)
			if !ok {
				continue
			}
			again := readBashLine(before+put, bashBreaks)
			if got := again.words[len(again.words)-1]; got != word || len(again.words) != 4 {
				t.Errorf("%s%s means %q, want %q", before, put, again.words, word)
			}
			if rest, ok := again.insert(word); ok && !strings.HasSuffix(put, rest) {
				t.Errorf("after %s%s, bash is to put in %q", before, put, rest)
			}
		}
	})
}

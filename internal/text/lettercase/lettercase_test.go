package lettercase

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"unicode"
)

// The expected hash is that of the same loop with strings.ToLower and strings.EqualFold in Go 1.26,
// which follows Unicode 15.0. Stored data depends on these pairs, so the hash must never change.
func TestPairsAreThoseOfUnicode15(t *testing.T) {
	pairs := sha256.New()
	for r := range rune(unicode.MaxRune + 1) {
		letter := string(r)
		if lower := Lower(letter); lower != letter {
			fmt.Fprintf(pairs, "%s>%s\n", letter, lower)
		}
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			if Equal(letter, string(other)) {
				fmt.Fprintf(pairs, "%s=%c\n", letter, other)
			}
		}
	}
	const want = "fc06d89a152ee4c717fd5d070a283b5fe449ffaa6680987b689f50b76b72ab15"
	if got := fmt.Sprintf("%x", pairs.Sum(nil)); got != want {
		t.Errorf("with Unicode %s, the hash of all pairs is %s, want %s", unicode.Version, got, want)
	}
}

func TestNames(t *testing.T) {
	for _, c := range []struct {
		a, b, lower string
		equal       bool
	}{
		{"Web-1", "wEB-1", "web-1", true},
		{"web", "web-1", "web", false},
		{"\u212aÄ-1", "kä-1", "kä-1", true}, // the Kelvin sign is longer than k
		{"A\ua7cb", "a\u0264", "a\ua7cb", false},
		{"A\ua7cb", "a\ua7cb", "a\ua7cb", true},
		{"A\xff", "a\xfe", "a\ufffd", true},
	} {
		if lower, equal := Lower(c.a), Equal(c.a, c.b); lower != c.lower || equal != c.equal {
			t.Errorf("%q becomes %q, and equals %q: %t", c.a, lower, c.b, equal)
		}
	}
}

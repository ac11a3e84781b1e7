// Package spelling measures how similar two names are, so that an error can suggest the intended one.
package spelling

import (
	"slices"

	"github.com/agnivade/levenshtein"
)

// Distance returns the number of insertions, deletions and substitutions that turn a into b. A
// single swap of two letters counts as one edit, because "wbe" would otherwise be as far from "web"
// as from "db". The time grows with the product of the lengths, so the caller must limit them.
func Distance(a, b string) int {
	d := levenshtein.ComputeDistance(a, b)
	letters := func(s string) []byte { return slices.Sorted(slices.Values([]byte(s))) }
	if d == 2 && slices.Equal(letters(a), letters(b)) {
		return 1
	}
	return d
}

package cli

import (
	"strings"

	"github.com/muster-sd/muster/internal/text/spelling"
)

// Closest returns the candidate that is most similar to name, or the first such candidate if there
// is a tie. It returns "" if name is unlikely to be a misspelling or an abbreviation of any
// candidate.
func Closest(name string, candidates []string) string {
	if len(name) > maxComparedName {
		return ""
	}
	best, distance := "", len(name)/3+2
	for _, candidate := range candidates {
		d := spelling.Distance(name, candidate)
		if len(name) > 2 && strings.HasPrefix(candidate, name) {
			d = min(d, 1)
		}
		if d < distance {
			best, distance = candidate, d
		}
	}
	return best
}

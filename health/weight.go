package health

import (
	"cmp"
	"slices"

	"github.com/muster-sd/muster/catalog"
)

// Weight returns the current weight of an instance, and whether service discovery returns
// it. Returned instances of weight zero come after all others.
func (e *Entry) Weight(onlyPassing bool) (weight int, ok bool) {
	if e.Drained() {
		return 0, false
	}
	warning, strange := false, false
	for _, c := range e.Checks {
		switch c.Status {
		case Passing:
		case Critical:
			if e.FailOpen {
				return e.weights().Passing, true
			}
			return 0, false
		case Warning:
			warning = true
		default:
			strange = true
		}
	}
	if onlyPassing && !e.FailOpen && (warning || strange) {
		return 0, false
	}
	weights := e.weights()
	switch {
	case strange:
		return 1, true
	case warning:
		return weights.Warning, true
	default:
		return weights.Passing, true
	}
}

// weights returns the instance's weights, or the defaults if it has none.
func (e *Entry) weights() catalog.Weights {
	if e.Service.Weights == (catalog.Weights{}) {
		return catalog.Weights{Passing: 1, Warning: 1}
	}
	return e.Service.Weights
}

// Candidate is an instance that clients may be sent to.
type Candidate struct {
	Entry  *Entry
	Weight int
	// key is the sort key of a weighted shuffle.
	key float64
}

// ShuffleByWeight puts candidates into weighted random order: the probability to be
// next is proportional to the weight. Candidates of weight zero come last, in uniform
// order. exponential returns random numbers as [math/rand/v2.ExpFloat64] does.
func ShuffleByWeight(c []Candidate, exponential func() float64) {
	for i := range c {
		// Sorting by exponential random numbers with the weights as rates gives this
		// order (Efraimidis and Spirakis, 2006). The keys for weight zero are larger
		// than any other key.
		const never = 1e300
		c[i].key = exponential()
		if c[i].Weight > 0 {
			c[i].key /= float64(c[i].Weight)
		} else {
			c[i].key = never * (1 + c[i].key)
		}
	}
	slices.SortFunc(c, func(a, b Candidate) int { return cmp.Compare(a.key, b.key) })
}

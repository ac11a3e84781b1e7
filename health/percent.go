package health

import (
	"math"
	"slices"

	"github.com/muster-sd/muster/catalog"
)

// wholeShare is 100% in the unit of [Entry.GroupShare].
const wholeShare = 10_000

// group holds the available instances of one percentage rule, or those of no such rule.
type group struct {
	id      int // as in [Entry.Group]
	members []*Share
	// weight is the sum of the members' weights, and fraction their part of all traffic.
	weight, fraction float64
}

// groupsOf groups instances with positive weights. The instances of no percentage rule get what the
// other groups leave. If there are none, those groups divide that in proportion.
func groupsOf(shares []Share) []*group {
	var groups []*group
	byID, claimed := map[int]*group{}, 0
	for i := range shares {
		s := &shares[i]
		g := byID[s.Entry.Group]
		if g == nil {
			g = &group{id: s.Entry.Group}
			byID[g.id], groups, claimed = g, append(groups, g), claimed+s.Entry.GroupShare
		}
		g.members, g.weight = append(g.members, s), g.weight+float64(s.Weight)
	}
	whole := claimed
	if byID[0] != nil {
		whole = max(claimed, wholeShare)
	}
	for _, g := range groups {
		share := g.members[0].Entry.GroupShare
		if g.id == 0 {
			share = whole - claimed
		}
		g.fraction = float64(share) / float64(max(whole, 1))
	}
	return groups
}

// Reweigh returns the entries with weights that give a caller the percentages of the service's policy, for
// clients that select by [catalog.Weights] themselves. It ignores the caller's zone, and does not modify entries.
func Reweigh(entries []Entry, c Caller) []Entry {
	if !hasGroups(entries) {
		return entries
	}
	factors, fractions := groupFactors(entries, c)
	largest := slices.Max(append(fractions, 0))
	out := slices.Clone(entries)
	for i := range out {
		e := &out[i]
		if factor, ok := factors[e.Group]; ok && !e.Drained() && e.weights().Passing > 0 {
			e.setWeights(multiply(e.weights(), factor/largest*largestScaledWeight))
		}
	}
	return out
}

func hasGroups(entries []Entry) bool {
	return slices.ContainsFunc(entries, func(e Entry) bool { return e.Group != 0 })
}

// groupFactors returns the factors that turn a weight in each group into a fraction of all traffic, and those
// fractions for the instances with positive weights.
func groupFactors(entries []Entry, c Caller) (factors map[int]float64, fractions []float64) {
	var available []Share
	for i := range entries {
		if s := entries[i].baseShare(&c); s.Reason == Serving {
			available = append(available, s)
		}
	}
	factors, fractions = map[int]float64{}, make([]float64, len(available))
	for _, g := range groupsOf(available) {
		factors[g.id] = g.fraction / g.weight
	}
	for i, s := range available {
		fractions[i] = float64(s.Weight) * factors[s.Entry.Group]
	}
	return factors, fractions
}

// multiply scales weights within their range. A positive weight stays positive.
func multiply(w catalog.Weights, factor float64) catalog.Weights {
	times := func(weight int) int {
		return int(min(max(math.Round(float64(weight)*factor), float64(min(weight, 1))), catalog.MaxWeight))
	}
	return catalog.Weights{Passing: times(w.Passing), Warning: times(min(w.Warning, w.Passing))}
}

// setWeights replaces the instance by a copy with other weights.
func (e *Entry) setWeights(w catalog.Weights) {
	s := *e.Service
	s.Weights = w
	e.Service, e.Reweighted = &s, true
}

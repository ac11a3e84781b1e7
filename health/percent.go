package health

import (
	"math"
	"slices"

	"github.com/muster-sd/muster/catalog"
)

// wholeShare is 100% in the unit of [Entry.GroupShare].
const wholeShare = 10_000

// group holds the available instances that match one percentage rule of a policy, or those that
// match no percentage rule.
type group struct {
	id      int // the members' [Entry.Group]
	members []*Share
	// weight is the sum of the members' weights. fraction is the part of all traffic that they get
	// together.
	weight, fraction float64
}

// groupsOf groups instances by percentage rule, and computes each group's fraction of the traffic.
// All shares must have positive weights.
//
// The instances that match no percentage rule get the traffic that the rules leave over. If there
// are no such instances, the rules' groups divide all traffic in proportion to their percentages.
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

// Reweigh converts the percentages of a service's policy to instance weights, for clients that
// select an instance by [catalog.Weights] themselves. It returns entries with those weights, and
// does not modify its argument. It ignores the caller's zone.
//
// The weights use the large range of SRV records. Agents send and cache results at that scale.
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

// groupFactors returns, for each [Entry.Group], the factor that converts an instance's weight to
// its fraction of all traffic. It also returns those fractions, for the available instances that
// have a positive weight.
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

// multiply multiplies the passing and warning weights by factor, and rounds them to at most
// [catalog.MaxWeight]. A positive weight stays at least 1.
func multiply(w catalog.Weights, factor float64) catalog.Weights {
	times := func(weight int) int {
		return int(min(max(math.Round(float64(weight)*factor), float64(min(weight, 1))), catalog.MaxWeight))
	}
	return catalog.Weights{Passing: times(w.Passing), Warning: times(min(w.Warning, w.Passing))}
}

// setWeights replaces e.Service with a copy that has the given weights. The stored instance is not
// modified.
func (e *Entry) setWeights(w catalog.Weights) {
	s := *e.Service
	s.Weights = w
	e.Service, e.Reweighted = &s, true
}

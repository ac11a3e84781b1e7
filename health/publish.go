package health

import (
	"math"
	"slices"
)

// shareTolerance is the largest fraction of all traffic that may go to the wrong instances because
// percentages are rounded to small integer weights. It is just below 0.1%.
const shareTolerance = 0.000999

// Publish returns entries as the HTTP API shows them to a caller. Like [Reweigh], it converts the
// policy's percentages to weights, but it uses the smallest integers that do so. It also updates
// the [WeightLabels] to match. It does not modify its argument.
//
// An agent calls Publish for each HTTP request, after the request's filter has selected the
// instances. For a change stream, the server calls it instead: an event has only one instance, but
// the weights depend on all of them.
func Publish(entries []Entry, c Caller) []Entry {
	entries = reweighSmall(entries, c)
	// If any entry has weight labels, write them for all entries, so that all labels use the same
	// scale. Some entries can lack labels when a client agent has added cached instances that the
	// servers have lost.
	if i := slices.IndexFunc(entries, func(e Entry) bool { return e.Labels != nil }); i >= 0 {
		entries = slices.Clone(entries)
		entries[i].Labels.write(entries, entries, c)
	}
	return entries
}

func reweighSmall(entries []Entry, c Caller) []Entry {
	if !hasGroups(entries) {
		return entries
	}
	factors, fractions := groupFactors(entries, c)
	if len(fractions) == 0 {
		return entries
	}
	scale, out := smallestScale(fractions), slices.Clone(entries)
	for i := range out {
		// If the instance's group gets no traffic, factors has no entry for it. The factor is then
		// zero, and multiply gives the instance the smallest positive weight.
		if e := &out[i]; !e.Drained() && e.weights().Passing > 0 {
			e.setWeights(multiply(e.weights(), factors[e.Group]*scale))
		}
	}
	return out
}

// smallestScale returns the smallest factor that turns fractions, which add up to 1, into usable
// integer weights. The rounded weights are usable if they misdirect at most [shareTolerance] of the
// traffic.
//
// It tries increasing values for the largest weight. Above 256 the steps grow, which limits the
// search to 1,600 attempts.
func smallestScale(fractions []float64) float64 {
	type class struct{ fraction, count float64 }
	var classes []class
	for _, f := range slices.Sorted(slices.Values(fractions)) {
		if n := len(classes); n == 0 || classes[n-1].fraction != f {
			classes = append(classes, class{fraction: f})
		}
		classes[len(classes)-1].count++
	}
	top := classes[len(classes)-1].fraction
	for largest := 1; largest < largestScaledWeight; largest += 1 + largest/256 {
		scale, total, misdirected := float64(largest)/top, 0.0, 0.0
		for _, c := range classes {
			total += c.count * rounded(c.fraction*scale)
		}
		for _, c := range classes {
			misdirected += c.count * max(0, rounded(c.fraction*scale)/total-c.fraction)
		}
		if misdirected <= shareTolerance {
			return scale * tieBreaker
		}
	}
	return largestScaledWeight / top
}

// tieBreaker is a factor just above 1. It makes a value such as 2.5 round up regardless of
// floating-point error, so that the callers of [smallestScale] compute the same weights that it has
// tested.
const tieBreaker = 1 + 1e-12

func rounded(weight float64) float64 { return max(1, math.Round(weight*tieBreaker)) }

// Simplify replaces the large weights that [Distribute] computes for SRV records with the smallest
// integers that give the same shares, as [Publish] does.
func (d *Distribution) Simplify() {
	for _, tier := range d.Tiers {
		if !d.scaled || tier[0].Reason == LastResort {
			return
		}
		fractions, total := make([]float64, len(tier)), 0
		for _, s := range tier {
			total += s.Weight
		}
		for i, s := range tier {
			fractions[i] = s.Fraction
			if s.Reason != Serving {
				fractions[i] = float64(s.Weight) / float64(total)
			}
		}
		scale := smallestScale(fractions)
		for i, f := range fractions {
			tier[i].Weight = int(rounded(f * scale))
		}
	}
}

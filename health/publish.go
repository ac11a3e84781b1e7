package health

import (
	"math"
	"slices"
)

// shareTolerance is the part of all traffic that small weights may send to other instances than the policy
// does. It is just below a tenth of a percentage point.
const shareTolerance = 0.000999

// Publish returns entries as the HTTP API shows them to a caller: like [Reweigh], but with the smallest weights
// that give the percentages, and with matching [WeightLabels]. It does not modify entries.
func Publish(entries []Entry, c Caller) []Entry {
	entries = reweighSmall(entries, c)
	// While a client agent holds instances, only some entries may have labels. All must use one scale.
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
		// A group without traffic has no factor, and gets the smallest weights.
		if e := &out[i]; !e.Drained() && e.weights().Passing > 0 {
			e.setWeights(multiply(e.weights(), factors[e.Group]*scale))
		}
	}
	return out
}

// smallestScale returns the factor that turns fractions, which add up to 1, into the smallest positive integers that
// give every set of instances its share within [shareTolerance]. The steps of the search grow above a largest
// weight of 256, which limits it to 1,600 attempts.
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

// tieBreaker makes halves round up regardless of floating-point error, so that callers of [smallestScale] get
// the weights that it has tested.
const tieBreaker = 1 + 1e-12

func rounded(weight float64) float64 { return max(1, math.Round(weight*tieBreaker)) }

// Simplify replaces the weights that were scaled for SRV records by small ones, as in [Publish].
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

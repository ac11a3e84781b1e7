package health

import (
	"maps"
	"math"
	"slices"
)

// Zone returns the zone of the instance, or else that of its node.
func (e *Entry) Zone() string {
	if l := e.Service.Locality; l != nil && l.Zone != "" {
		return l.Zone
	}
	if e.Node != nil && e.Node.Locality != nil {
		return e.Node.Locality.Zone
	}
	return ""
}

// ZoneSplit is the effect of zone preference on a list of candidates.
type ZoneSplit struct {
	// Preferred are the candidates that receive traffic, and Standby those in zones without a share.
	Preferred, Standby []Candidate
	// Kept is the share of the caller's zone, or zero if plain weights apply.
	Kept float64
	// Unzoned is a candidate without a zone, if that is why plain weights apply.
	Unzoned *Entry
}

// PreferZone applies the zone preference of a service for a caller in zone. It reorders c and, if
// traffic spills to other zones, changes its weights.
//
// The caller's zone keeps as much traffic as it can take within [Entry.MaxOverloadPercent],
// assuming that all zones send equally much. The rest goes to the zones whose total weight is above
// the mean, in proportion to their excess.
func PreferZone(c []Candidate, zone string) ZoneSplit {
	split := ZoneSplit{Preferred: c}
	if len(c) == 0 || c[0].Entry.MaxOverloadPercent == 0 || zone == "" {
		return split
	}
	sums, total := map[string]float64{}, 0.0
	for _, x := range c {
		z := x.Entry.Zone()
		if z == "" {
			split.Unzoned = x.Entry
			return split
		}
		if x.Weight > 0 {
			sums[z] += float64(x.Weight)
			total += float64(x.Weight)
		}
	}
	if sums[zone] == 0 {
		return split
	}
	mean := total / float64(len(sums))
	split.Kept = min(1, sums[zone]*float64(100+c[0].Entry.MaxOverloadPercent)/(100*mean))

	// factors turn a weight into a share of the caller's traffic.
	factors := map[string]float64{zone: split.Kept / sums[zone]}
	if split.Kept < 1 {
		excess := 0.0
		for _, z := range slices.Sorted(maps.Keys(sums)) { // a fixed order gives equal results for equal input
			excess += max(0, sums[z]-mean)
		}
		for z, sum := range sums {
			if sum > mean {
				factors[z] = (1 - split.Kept) * (sum - mean) / excess / sum
			}
		}
	}
	n := 0
	for i := range c {
		if factors[c[i].Entry.Zone()] > 0 {
			c[n], c[i] = c[i], c[n]
			n++
		}
	}
	split.Preferred, split.Standby = c[:n], c[n:]
	if split.Kept < 1 {
		scale(split.Preferred, func(x Candidate) float64 { return float64(x.Weight) * factors[x.Entry.Zone()] })
	}
	return split
}

// largestScaledWeight is 255 × 256. HAProxy divides SRV weights by 256.
const largestScaledWeight = 65280

// ScaleWeights multiplies the weights so that the largest is 65280, which gives load balancers with
// coarse weights their finest resolution.
func ScaleWeights(c []Candidate) {
	scale(c, func(x Candidate) float64 { return float64(x.Weight) })
}

// scale makes the weights proportional to share. A positive weight stays positive.
func scale(c []Candidate, share func(Candidate) float64) {
	largest := 0.0
	for _, x := range c {
		largest = max(largest, share(x))
	}
	for i, x := range c {
		if x.Weight > 0 {
			c[i].Weight = max(1, int(math.Round(share(x)/largest*largestScaledWeight)))
		}
	}
}

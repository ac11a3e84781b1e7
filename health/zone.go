package health

import (
	"fmt"
	"maps"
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

// zoneShares is the effect of zone preference on a group of instances.
type zoneShares struct {
	// kept is the share of the caller's zone, or zero if plain weights apply.
	kept float64
	// factors turn a weight in a zone into a fraction of the group's traffic.
	factors map[string]float64
	unzoned *Entry
}

// fraction returns an instance's part of the traffic of its group, whose weights add up to total.
func (z *zoneShares) fraction(s *Share, total float64) float64 {
	if z.kept == 0 {
		return float64(s.Weight) / total
	}
	return float64(s.Weight) * z.factors[s.Entry.Zone()]
}

// preferZone applies a service's zone preference to instances with positive weights, for a caller in zone.
//
// The caller's zone keeps as much traffic as it can take within [Entry.MaxOverloadPercent],
// assuming that all zones send equally much. The rest goes to the zones whose total weight is above
// the mean, in proportion to their excess.
func preferZone(shares []*Share, zone string) (z zoneShares) {
	if len(shares) == 0 || shares[0].Entry.MaxOverloadPercent == 0 || zone == "" {
		return z
	}
	sums, total := map[string]float64{}, 0.0
	for _, s := range shares {
		switch {
		case s.Entry.FailOpen: // the caller's zone may hold only the failed instances
			return z
		case s.Entry.Zone() == "":
			return zoneShares{unzoned: s.Entry}
		}
		sums[s.Entry.Zone()] += float64(s.Weight)
		total += float64(s.Weight)
	}
	if sums[zone] == 0 {
		return z
	}
	mean := total / float64(len(sums))
	z.kept = min(1, sums[zone]*float64(100+shares[0].Entry.MaxOverloadPercent)/(100*mean))
	z.factors = map[string]float64{zone: z.kept / sums[zone]}
	if z.kept == 1 {
		return z
	}
	excess := 0.0
	for _, name := range slices.Sorted(maps.Keys(sums)) { // a fixed order gives equal results for equal input
		excess += max(0, sums[name]-mean)
	}
	for name, sum := range sums {
		if sum > mean {
			z.factors[name] = (1 - z.kept) * (sum - mean) / excess / sum
		}
	}
	return z
}

// ZoneText describes the effect of zone preference on the callers of an agent in zone. It returns "" if the
// service has no such preference, or no available instance.
func (d *Distribution) ZoneText(zone string) string {
	switch first := d.First(); {
	case first == nil || first[0].Entry.MaxOverloadPercent == 0:
		return ""
	case d.Kept > 0:
		return fmt.Sprintf("Zone %s keeps %.3g%% of this agent's calls", zone, 100*d.Kept)
	case zone == "":
		return "Zone preference is off: this agent has no locality.zone"
	case first[0].Entry.FailOpen:
		return "Zone preference is off: the service is failing open"
	case d.Unzoned != nil:
		return fmt.Sprintf("Zone preference is off: %s on %s has no zone", d.Unzoned.Service.ID, d.Unzoned.Node.Name)
	}
	return fmt.Sprintf("Zone preference is off: zone %s has no available instance", zone)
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

// PreferZone applies only the zone preference of [Distribute] to candidates with given weights. It reorders c
// and, if traffic spills to other zones, changes its weights.
func PreferZone(c []Candidate, zone string) ZoneSplit {
	var shares []*Share
	for _, x := range c {
		if x.Weight > 0 {
			shares = append(shares, &Share{Entry: x.Entry, Weight: x.Weight})
		}
	}
	z := preferZone(shares, zone)
	if z.kept == 0 {
		return ZoneSplit{Preferred: c, Unzoned: z.unzoned}
	}
	n, largest := 0, 0.0
	for i, x := range c {
		if factor := z.factors[x.Entry.Zone()]; factor > 0 {
			c[n], c[i], largest = x, c[n], max(largest, float64(x.Weight)*factor)
			n++
		}
	}
	for i, x := range c[:n] {
		if z.kept < 1 && x.Weight > 0 {
			c[i].Weight = scaled(float64(x.Weight) * z.factors[x.Entry.Zone()] / largest)
		}
	}
	return ZoneSplit{Preferred: c[:n], Standby: c[n:], Kept: z.kept}
}

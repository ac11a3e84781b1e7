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
	// kept is the fraction of the group's traffic that stays in the caller's zone, or zero if zone
	// preference does not apply.
	kept float64
	// factors holds, for each zone, the factor that converts an instance's weight to its fraction
	// of the group's traffic.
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

// preferZone applies a service's zone preference for a caller in the given zone. All shares must
// have positive weights. The preference does not apply if the caller has no zone, its zone has no
// available instance, an available instance has no zone, or the service fails open. With percentage
// rules, it applies within each group of instances.
//
// The caller's zone keeps as much traffic as it can without overloading its instances by more than
// [Entry.MaxOverloadPercent], assuming that every zone sends the same amount of traffic. The rest
// goes to the zones whose total weight is above the mean, in proportion to their excess.
func preferZone(shares []*Share, zone string) (z zoneShares) {
	if len(shares) == 0 || shares[0].Entry.MaxOverloadPercent == 0 || zone == "" {
		return z
	}
	sums, total := map[string]float64{}, 0.0
	for _, s := range shares {
		switch {
		case s.Entry.FailOpen:
			// Ignore zones while the service fails open, because the caller's zone may have only
			// failed instances.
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
	// Add in a fixed order, so that floating-point rounding gives equal results for equal input.
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		excess += max(0, sums[name]-mean)
	}
	for name, sum := range sums {
		if sum > mean {
			z.factors[name] = (1 - z.kept) * (sum - mean) / excess / sum
		}
	}
	return z
}

// ZoneText returns a sentence that describes the effect of zone preference on the clients of an
// agent in the given zone. It returns "" if the service does not use zone preference, or has no
// available instance.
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
	// Preferred holds the candidates that receive traffic. Standby holds those in the zones that
	// receive none.
	Preferred, Standby []Candidate
	// Kept is the fraction of the traffic that stays in the caller's zone, or zero if zone
	// preference does not apply.
	Kept float64
	// Unzoned is a candidate that has no zone, if that is why zone preference does not apply.
	// Otherwise it is nil.
	Unzoned *Entry
}

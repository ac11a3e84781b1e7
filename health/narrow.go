package health

import "slices"

// Active returns the instances that are meant to get traffic, from this caller or from callers in
// other zones. Last-resort instances are active only if no other instance is available.
func (d *Distribution) Active() []Share { return slices.Concat(d.Tiers[:d.ActiveTiers()]...) }

// Standbys returns the available instances that are not active.
func (d *Distribution) Standbys() []Share { return slices.Concat(d.Tiers[d.ActiveTiers():]...) }

// ActiveTiers returns how many of the first tiers hold the active instances.
func (d *Distribution) ActiveTiers() int {
	if len(d.Tiers) > 1 && d.Tiers[1][0].Reason == OtherZone {
		return 2
	}
	return min(len(d.Tiers), 1)
}

// ListedTiers returns how many of the first tiers a protocol without priorities, such as DNS, may
// list together. Those are the first tier, and the last-resort instances if they are the second
// tier. Listing last-resort instances from a later tier would put them ahead of the tiers between.
func (d *Distribution) ListedTiers() int {
	if len(d.Tiers) > 1 && d.Tiers[1][0].Reason == LastResort && !d.hidesLastResorts {
		return 2
	}
	return min(len(d.Tiers), 1)
}

// Narrow returns the distribution for a caller that accepts only some instances, such as those with
// an IPv6 address. d must be the result of [Distribute] for the same entries and caller, or of
// Narrow. The instances that the caller does not accept become [Unreachable].
//
// Unlike [Caller.Reaches], Narrow gives the traffic of such an instance only to other active
// instances. The instance is still available to other callers, so a standby database must not get
// its writes. If the caller accepts no active instance, the result has no tiers.
func (d *Distribution) Narrow(entries []Entry, c Caller, accepts func(*Entry) bool) *Distribution {
	rejected := func(s Share) bool { return !accepts(s.Entry) }
	if !slices.ContainsFunc(d.Tiers, func(tier []Share) bool { return slices.ContainsFunc(tier, rejected) }) {
		return d
	}
	accepted := func(shares []Share) map[*Entry]bool {
		set := make(map[*Entry]bool, len(shares))
		for _, s := range shares {
			set[s.Entry] = accepts(s.Entry)
		}
		return set
	}
	active := accepted(d.Active())
	c.Reaches = func(e *Entry) bool { return active[e] }
	out := distributeAmongAll(entries, c)
	if out.First() == nil {
		out.Withheld = d.Withheld || slices.ContainsFunc(d.Standbys(), func(s Share) bool { return accepts(s.Entry) })
		return out
	}
	standbys := accepted(d.Standbys())
	for _, tier := range d.Tiers[d.ActiveTiers():] {
		tier = slices.DeleteFunc(slices.Clone(tier), func(s Share) bool { return !standbys[s.Entry] })
		if len(tier) > 0 {
			out.Tiers = append(out.Tiers, tier)
		}
	}
	out.Excluded = slices.DeleteFunc(out.Excluded, func(s Share) bool { return standbys[s.Entry] })
	out.hidesLastResorts = d.ListedTiers() == 1
	return out
}

package api

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// serviceShares is the response of /v1/shares. It says what share of a service's traffic each
// instance gets from this agent's DNS and xDS clients.
type serviceShares struct {
	Service string
	// Zone and OnlyPassing are this agent's settings locality.zone and dns_config.only_passing.
	Zone        string
	OnlyPassing bool
	FailOpen    bool `json:",omitempty"`
	// Filtered is set if ACLs hide instances.
	Filtered  bool `json:",omitempty"`
	Instances []instanceShare
	// Notes describes the agent's settings that affect the shares. Warnings explains why some
	// clients cannot follow the shares.
	Notes, Warnings []string
}

type instanceShare struct {
	Node, ServiceID string
	// Weight is the instance's weight relative to the other instances with the same Reason. Share
	// is its fraction of the traffic, from 0 to 1.
	Weight int
	Share  float64
	Reason health.Reason
	// Tier is 1 for the instances that get traffic now, and higher for each level of fallback
	// instances. It is 0 for an excluded instance. See [health.Distribution].
	Tier    int
	Address string
	Port    int
}

// readShares returns each instance's share of a service's traffic, as [health.Distribute] computes
// it for this agent's clients.
func readShares(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	entries, meta, err := readDiscovery[[]health.Entry](c, o, &health.ServiceQuery{Service: c.rest, Tags: c.query["tag"]})
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	return c.sharesOf(entries, meta), nil
}

func (c *call) sharesOf(entries []health.Entry, meta mvcc.Meta) *serviceShares {
	caller := health.Caller{Zone: c.zone(), OnlyPassing: c.h.OnlyPassing != nil && c.h.OnlyPassing()}
	d := health.Distribute(entries, caller)
	out := &serviceShares{
		Service: c.rest, Zone: caller.Zone, OnlyPassing: caller.OnlyPassing, Instances: make([]instanceShare, len(entries)),
		Notes: []string{}, Warnings: c.shareWarnings(d.First()), FailOpen: failsOpen(entries), Filtered: meta.Filtered,
	}
	out.Warnings = append(append(out.Warnings, zoneWarnings(d)...), haproxyWarnings(d.First())...)
	d.Simplify()
	shares := d.ByEntry()
	tiers := map[health.Reason]int{} // all instances of a tier have the same reason
	for i, tier := range d.Tiers {
		tiers[tier[0].Reason] = i + 1
	}
	for i := range entries {
		s := shares[&entries[i]]
		address, port := dialAddress(s.Entry, c.translates(c.datacenter()))
		out.Instances[i] = instanceShare{s.Entry.Node.Name, s.Entry.Service.ID, s.Weight, s.Fraction, s.Reason, tiers[s.Reason], address, port}
	}
	if text := d.ZoneText(caller.Zone); text != "" {
		out.Notes = append(out.Notes, text+".")
	}
	if slices.ContainsFunc(d.Excluded, func(s health.Share) bool { return s.Reason == health.Unhealthy && s.Entry.Worst() != health.Critical }) {
		out.Notes = append(out.Notes, "This agent omits instances with warnings, because dns_config.only_passing is set.")
	}
	if slices.ContainsFunc(entries, func(e health.Entry) bool { return e.HasDrain() }) {
		out.Notes = append(out.Notes, `Some instances are drained regardless of the traffic policy.`)
	}
	if meta.Filtered {
		out.Warnings = append(out.Warnings, "ACLs hide some instances, so the shares are those of callers with the same token.")
	}
	return out
}

// dialAddress returns the address and port to which a caller connects. If the instance's address is
// a host name but it also has a tagged IP address, the IP address is used, as in DNS and xDS.
// overWAN selects the addresses for callers in another datacenter.
func dialAddress(e *health.Entry, overWAN bool) (address string, port int) {
	addresses := e.Addresses()
	address = addresses[0]
	for _, text := range addresses {
		if _, err := netip.ParseAddr(text); err == nil {
			address = text
			break
		}
	}
	if !overWAN {
		return address, e.Service.Port
	}
	tagged := e.Service.TaggedAddresses
	wan := cmp.Or(tagged[tagWAN], tagged["wan_ipv4"], tagged["wan_ipv6"])
	if e.Service.Address == "" {
		node := e.Node.TaggedAddresses
		address = cmp.Or(node[tagWAN], node["wan_ipv4"], node["wan_ipv6"], address)
	}
	return cmp.Or(wan.Address, address), cmp.Or(tagged[tagWAN].Port, e.Service.Port)
}

// shareWarnings returns warnings about the instances in a tier that some clients cannot reach
// because of their addresses. For example, a client that queries A records never reaches an
// instance without an IPv4 address.
func (c *call) shareWarnings(tier []health.Share) []string {
	var byName, lacks4, lacks6, omitted []*health.Entry
	for _, s := range tier {
		switch v4, v6 := families(s.Entry); {
		case !v4 && !v6:
			byName = append(byName, s.Entry)
		case !v4:
			lacks4 = append(lacks4, s.Entry)
		case !v6:
			lacks6 = append(lacks6, s.Entry)
		}
		if c.h.XDSOmits != nil && c.h.XDSOmits(s.Entry) != "" {
			omitted = append(omitted, s.Entry)
		}
	}
	warnings := []string{}
	warn := func(affected []*health.Entry, of int, format string) {
		if len(affected) > 0 && len(affected) < of {
			warnings = append(warnings, fmt.Sprintf(format, andMore(affected[0].Service.ID, len(affected))))
		}
	}
	warn(byName, len(tier), "Address records reach %s only while the agent can resolve the host name through its recursors. Otherwise the other instances get that share.")
	warn(lacks4, len(tier)-len(byName), "Clients that use A records never reach %s, for lack of an IPv4 address.")
	warn(lacks6, len(tier)-len(byName), "Clients that use AAAA records never reach %s, for lack of an IPv6 address.")
	warn(omitted, len(tier)+1, "xDS clients never reach %s, for lack of an IP address or a port.")
	return warnings
}

// andMore describes a list of count items by its first item, as in `"web-1" and 2 more`.
func andMore(first string, count int) string {
	if count > 1 {
		return fmt.Sprintf("%q and %d more", first, count-1)
	}
	return fmt.Sprintf("%q", first)
}

// zoneWarnings warns about each zone in which zone preference keeps traffic, but no instance has an
// address family (IPv4 or IPv6) that other zones have. It checks all zones, not only the agent's
// own, because operators rarely use an agent in the affected zone.
func zoneWarnings(d *health.Distribution) (warnings []string) {
	has := map[string][2]bool{}
	for _, s := range slices.Concat(d.Tiers...) {
		if s.Reason != health.Serving && s.Reason != health.OtherZone {
			continue
		}
		zone := s.Entry.Zone()
		if s.Entry.MaxOverloadPercent == 0 || s.Entry.FailOpen || zone == "" {
			return nil
		}
		if v4, v6 := families(s.Entry); v4 || v6 {
			has[zone] = [2]bool{has[zone][0] || v4, has[zone][1] || v6}
		}
	}
	for i, family := range []string{"IPv4", "IPv6"} {
		lacking := slices.DeleteFunc(slices.Sorted(maps.Keys(has)), func(zone string) bool { return has[zone][i] })
		if len(lacking) > 0 && len(lacking) < len(has) {
			warnings = append(warnings, fmt.Sprintf("Zone preference keeps calls in zone %s, where no instance has an %s address. "+
				"%[2]s-only clients there reach other zones through address records, but may reach nothing through SRV records or pick.",
				andMore(lacking[0], len(lacking)), family))
		}
	}
	return warnings
}

// haproxyWarnings returns a warning if HAProxy would miss the shares of a traffic policy by more
// than two percentage points. HAProxy loses precision because it divides SRV weights by 256 and
// rounds up.
func haproxyWarnings(tier []health.Share) []string {
	if !slices.ContainsFunc(tier, func(s health.Share) bool { return s.Entry.Reweighted && s.Weight > 0 }) {
		return nil
	}
	records := health.Candidates(tier)
	health.ScaleWeights(records)
	weights, total, missed := make([]float64, len(tier)), 0.0, 0.0
	for i, r := range records {
		weights[i] = math.Ceil(float64(r.Weight) / 256)
		total += weights[i]
	}
	for i, s := range tier {
		missed += max(0, weights[i]/total-s.Fraction)
	}
	if missed <= 0.02 {
		return nil
	}
	return []string{fmt.Sprintf("HAProxy misses these shares by %.1f percentage points, because it rounds each weight up to a multiple of 1/255 of the largest.", 100*missed)}
}

// families reports whether an instance has an IPv4 and an IPv6 address.
func families(e *health.Entry) (v4, v6 bool) {
	for _, text := range e.Addresses() {
		if ip, err := netip.ParseAddr(text); err == nil {
			v4, v6 = cmp.Or(v4, ip.Unmap().Is4()), cmp.Or(v6, ip.Unmap().Is6())
		}
	}
	return v4, v6
}

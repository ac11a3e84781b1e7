package dnsserver

import (
	"net/netip"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/health"
)

// addressKinds says which kinds of address occur among some instances.
type addressKinds struct {
	ip, host bool
	family   bool // an IP address of the queried family
}

func (q *query) kindsOf(shares []health.Share) (has addressKinds) {
	for _, s := range shares {
		published, _ := q.published(s.Entry)
		if published.MainIP.IsValid() {
			has.ip = true
			has.family = has.family || chooseAddress(published, q.qtype).ip.IsValid()
		} else {
			has.host = true
		}
	}
	return has
}

// planAddresses fills in the candidates of p for an address query: one for each distinct address of
// the queried family. If the instances that get traffic have no such address, standbys do not
// replace them; see [health.Distribution.Narrow].
//
// It selects host names, which are answered with a CNAME record, only if no active instance has an
// IP address of either family. Resolvers cache a CNAME for all query types, so it would hide the IP
// addresses (RFC 1034 §3.6.2). Weighted names are exempt, because their answers are not cached.
func (q *query) planAddresses(p *plan, entries []health.Entry, caller health.Caller, weighted bool) {
	all := q.distributeAmongAddresses(p, entries, caller)
	active, standbys := q.kindsOf(all.Active()), q.kindsOf(all.Standbys())
	p.aliases = active.host && !active.ip
	wantsIP := q.qtype == dns.TypeA || q.qtype == dns.TypeAAAA || q.qtype == dns.TypeANY
	if !p.aliases && !wantsIP {
		return
	}
	// For a weighted name, include instances with host names only if some instance also has an IP
	// address of the queried family. Otherwise the host names would be the only answers for this
	// family, and dual-stack clients would send them all their traffic.
	drawsHosts := weighted && (active.host || standbys.host) && active.family
	p.hosts = p.aliases || drawsHosts
	reached := all.Narrow(entries, caller, func(e *health.Entry) bool {
		at, _ := q.instanceAddress(e, q.qtype)
		return (at.ip.IsValid() && wantsIP) || (at.host != "" && p.hosts)
	})
	p.withheld = reached.Withheld
	if reached.First() == nil {
		return // the name exists, but has no records of this type
	}
	p.setDistribution(reached)
	switch {
	case drawsHosts:
		p.fallback = q.newPlan(entries, caller, false)
	case p.aliases && standbys.ip:
		p.listedTiers = 1
		p.fallback = chainOf(reached.Tiers[1:reached.ActiveTiers()])
		p.standbys = chainOf(reached.Tiers[reached.ActiveTiers():])
		p.hasIPStandbys = true
	case p.aliases:
		p.fallback = chainOf(reached.Tiers[p.listedTiers:])
	}
	places := map[netip.Addr]int{}
	for _, c := range p.listed() {
		at, _ := q.instanceAddress(c.Entry, q.qtype)
		if i, ok := places[at.ip]; ok && at.ip.IsValid() {
			p.candidates[i].Weight += c.Weight
			continue
		}
		places[at.ip], p.candidates = len(p.candidates), append(p.candidates, c)
	}
}

package dnsserver

import (
	"math"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// answerService returns the addresses or the SRV records of the healthy instances of
// a service.
func (q *query) answerService(n name) {
	service, tag := n.service()
	ask := &health.ServiceQuery{Service: service}
	if tag != "" {
		ask.Tags = []string{tag}
	}
	entries, err := read[[]health.Entry](q, ask)
	if err != nil {
		q.fail(err)
		return
	}
	weighted := n.kind == weightedName
	p := q.plan(entries, q.caller(), weighted)
	if p.distribution.First() == nil {
		q.nxdomain()
		return
	}
	ttl := q.settings.serviceTTL(service)
	switch {
	case q.qtype == dns.TypeSRV: // clients apply the weights themselves
		q.needsAll = weighted
		q.addServiceRecords(new(q.shuffle(p)), ttl)
	case weighted && !p.aliases:
		if q.addDrawnAddress(new(q.shuffleByWeight(p))); len(q.reply.Answer) == 0 && p.fallback != nil {
			q.addDrawnAddress(new(q.shuffleByWeight(p.fallback)))
		}
	case weighted:
		q.addAlias(new(q.shuffleByWeight(p)), 0)
	default:
		q.addAddresses(p, new(q.shuffleByWeight(p)), ttl)
	}
	q.noData()
}

// caller describes the clients of this agent. Zone preference does not extend to other datacenters.
func (q *query) caller() health.Caller {
	c := health.Caller{OnlyPassing: q.settings.OnlyPassing}
	if q.remote == "" {
		c.Zone = q.server.config.LocalityZone
	}
	return c
}

// registeredAddress returns the address of an instance for a query type, and whether
// it is the address of the node. An instance whose address is the name in question
// uses that of its node, because it would be an alias of itself.
func (q *query) registeredAddress(e *health.Entry, qtype uint16) (p address, atNode bool) {
	own := e.Service.Address
	if own == "" || !strings.EqualFold(own, strings.TrimSuffix(q.name, ".")) && !strings.EqualFold(own, q.name) {
		p = serviceAddress(e.Service, qtype)
		if own != "" || !p.none() {
			return p, false
		}
	}
	return nodeAddress(e.Node, qtype), true
}

// addAddresses adds the addresses of a plan, as far as they are wanted, or else an alias.
func (q *query) addAddresses(p *plan, instances *picker, ttl uint32) {
	if p.aliases {
		q.addAlias(instances, ttl)
		return
	}
	most := q.maxAnswers + 1
	if q.settings.ARecordLimit > 0 {
		most = min(most, q.settings.ARecordLimit)
	}
	for len(q.reply.Answer) < most {
		e, _ := instances.next()
		if e == nil {
			return
		}
		at, _ := q.instanceAddress(e, q.qtype)
		q.addAnswer(q.addressRecord(q.name, at.ip, ttl))
	}
}

// addAlias answers with the host name of the next instance.
func (q *query) addAlias(instances *picker, ttl uint32) {
	e, _ := instances.next()
	at, _ := q.instanceAddress(e, dns.TypeANY)
	q.addAnswer(aliasRecord(q.name, at.host, ttl))
	q.addChased(q.chaseService(at.host, ttl))
}

// addDrawnAddress answers with one instance and TTL 0, which resolvers can neither reorder nor cache. It skips a
// host name that it cannot resolve, because most clients would then have no address.
func (q *query) addDrawnAddress(instances *picker) {
	isAsked := func(rr dns.RR) bool { return rr.Header().Rrtype == q.qtype }
	chases := 0
	for e, _ := instances.next(); e != nil; e, _ = instances.next() {
		at, _ := q.instanceAddress(e, q.qtype)
		if at.ip.IsValid() {
			q.addAnswer(q.addressRecord(q.name, at.ip, 0))
			return
		}
		if chases++; chases > maxDrawnHosts {
			continue
		}
		if found := q.chaseService(at.host, 0); slices.ContainsFunc(found, isAsked) {
			q.addAnswer(aliasRecord(q.name, at.host, 0))
			q.reply.Answer = append(q.reply.Answer, found...)
			return
		}
	}
}

// addServiceRecords adds an SRV record for each instance (RFC 2782), with the
// addresses of its target and the metadata of its node.
func (q *query) addServiceRecords(instances *picker, ttl uint32) {
	seen := q.serviceSet()
	for e, weight := instances.next(); e != nil && len(q.reply.Answer) <= q.maxAnswers; e, weight = instances.next() {
		if !seen.add(keyOf(e.Service)) {
			continue
		}
		p, atNode := q.instanceAddress(e, q.qtype)
		target, ok := q.serviceTarget(e.Node, p, atNode)
		if !ok {
			continue
		}
		if p.ip.IsValid() {
			q.addExtra(q.addressRecord(target, p.ip, ttl))
		} else {
			var addresses []dns.RR
			target, addresses = q.skipAliases(target, q.chaseService(target, ttl))
			q.reply.Extra = append(q.reply.Extra, addresses...)
		}
		q.addAnswer(q.serviceRecord(q.name, uint16Of(weight), uint16Of(q.instancePort(e.Service)), target, ttl))
		if q.settings.EnableAdditionalNodeMetaTXT && len(e.Node.Meta) > 0 && !isAlias(e.Node) {
			if owner, ok := q.nodeTarget(e.Node.Name); ok {
				q.addMetadata(&q.reply.Extra, owner, e.Node, ttl)
			}
		}
		q.endGlue()
	}
}

// skipAliases follows our own aliases at the beginning of records and returns the final
// name and the remaining records. The target of an SRV record must not be an alias
// (RFC 2782).
func (q *query) skipAliases(target string, records []dns.RR) (string, []dns.RR) {
	for len(records) > 0 {
		alias, ok := records[0].(*dns.CNAME)
		if !ok || q.server.zoneOf(alias.Hdr.Name) == nil {
			break
		}
		target, records = alias.Target, records[1:]
	}
	return target, records
}

// serviceTarget returns the target of an instance's SRV record: the node name if the
// instance uses the address of its node, or else a name that encodes the address.
func (q *query) serviceTarget(node *catalog.Node, p address, atNode bool) (string, bool) {
	if p.host != "" {
		return p.host, true
	}
	if !p.ip.IsValid() {
		return "", false
	}
	if atNode {
		if target, ok := q.nodeTarget(node.Name); ok {
			return target, true
		}
	}
	target := addressLabel(p.ip) + q.addressSuffix
	return target, q.zone.validTargets && len(target) < maxNameText
}

// nodeTarget returns the full name of a node in its stored letter case, and whether
// it is a valid domain name.
func (q *query) nodeTarget(node string) (string, bool) {
	if q.zone.validTargets && plainLabel(node) && len(node)+len(q.nodeSuffix) < maxNameText {
		return node + q.nodeSuffix, true
	}
	target := escape(node, true) + q.nodeSuffix
	return target, validName(target)
}

// addMetadata adds a TXT record for each metadata key of a node.
func (q *query) addMetadata(to *[]dns.RR, owner string, n *catalog.Node, ttl uint32) {
	for key, value := range n.Meta {
		*to = append(*to, metadataRecord(owner, key, value, ttl))
	}
}

// uint16Of converts n and limits it to the range of uint16.
func uint16Of(n int) uint16 { return uint16(max(0, min(n, math.MaxUint16))) }

// serviceKey identifies duplicate SRV records.
type serviceKey struct {
	node, address string
	port          int
}

func keyOf(s *catalog.Service) serviceKey { return serviceKey{s.Node, s.Address, s.Port} }

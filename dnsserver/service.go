package dnsserver

import (
	"cmp"
	"math"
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
	candidates := q.preferZone(q.available(entries)).Preferred
	if len(candidates) == 0 {
		q.nxdomain()
		return
	}
	ttl := q.settings.serviceTTL(service)
	switch {
	case q.qtype == dns.TypeSRV: // clients apply the weights themselves
		if n.kind == weightedName {
			health.ScaleWeights(candidates)
		}
		q.addServiceRecords(new(shuffle(candidates, q.random)), ttl)
	case n.kind == weightedName: // resolvers can neither reorder nor cache this
		q.addInstanceAddresses(new(shuffleByWeight(candidates, q.random)), 0, 1)
	default:
		q.addInstanceAddresses(new(shuffleByWeight(candidates, q.random)), ttl, q.settings.ARecordLimit)
	}
	q.noData()
}

// addInstances adds the records of instances that the question is for.
func (q *query) addInstances(instances *picker, ttl uint32) {
	if q.qtype == dns.TypeSRV {
		q.addServiceRecords(instances, ttl)
	} else {
		q.addInstanceAddresses(instances, ttl, q.settings.ARecordLimit)
	}
	q.noData()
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

// addInstanceAddresses adds each address once, up to a limit unless that is zero. It answers with
// an alias only if no instance has an address of either family: resolvers cache an alias for all
// query types, where it would hide the addresses (RFC 1034 §3.6.2).
func (q *query) addInstanceAddresses(instances *picker, ttl uint32, limit int) {
	most := q.maxAnswers + 1
	if limit > 0 {
		most = min(most, limit)
	}
	seen := q.addressSet()
	host, hasAddress := "", false
	for e := instances.next(); e != nil && len(q.reply.Answer) < most; e = instances.next() {
		p, _ := q.instanceAddress(e, q.qtype)
		switch {
		case p.ip.IsValid() && q.qtype != dns.TypeA && q.qtype != dns.TypeAAAA && q.qtype != dns.TypeANY:
			return // no alias, and no records of this type
		case p.ip.IsValid():
			if seen.add(p.ip) {
				q.addAnswer(q.addressRecord(q.name, p.ip, ttl))
			}
		case !hasAddress:
			other, _ := q.instanceAddress(e, dns.TypeANY)
			hasAddress = other.ip.IsValid()
			host = cmp.Or(host, other.host)
		}
	}
	if len(q.reply.Answer) == 0 && !hasAddress && host != "" {
		q.addAnswer(aliasRecord(q.name, host, ttl))
		q.reply.Answer = append(q.reply.Answer, q.chaseService(host, ttl)...)
	}
}

// addServiceRecords adds an SRV record for each instance (RFC 2782), with the
// addresses of its target and the metadata of its node.
func (q *query) addServiceRecords(instances *picker, ttl uint32) {
	seen := q.serviceSet()
	for e, weight := instances.nextWeighted(); e != nil && len(q.reply.Answer) <= q.maxAnswers; e, weight = instances.nextWeighted() {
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

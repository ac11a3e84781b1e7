package dnsserver

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/dnsserver/recursor"
)

// chase resolves a host name and returns its addresses and aliases. Inside our zones,
// A and AAAA queries get addresses of their own family if there are any, because many
// clients do not ask again. Other host names are asked for at other servers. If there
// are none, clients have to resolve them themselves.
func (q *query) chase(host string) []dns.RR {
	q.chaseFailed = false
	if q.server.zoneOf(host) == nil {
		return q.chaseOutside(host)
	}
	qtype := q.qtype
	if qtype != dns.TypeA && qtype != dns.TypeAAAA {
		qtype = dns.TypeANY
	}
	found := q.chaseType(host, qtype)
	isAsked := func(rr dns.RR) bool { return rr.Header().Rrtype == qtype }
	if qtype == dns.TypeANY || q.chaseFailed || len(q.aliases) > 0 || slices.ContainsFunc(found, isAsked) {
		return found
	}
	return q.chaseType(host, dns.TypeANY)
}

// chaseType is chase for one query type.
func (q *query) chaseType(host string, qtype uint16) []dns.RR {
	seen := func(name string) bool { return strings.EqualFold(name, host) }
	if len(q.aliases) >= maxChaseDepth || seen(q.name) || slices.ContainsFunc(q.aliases, seen) {
		return nil
	}
	next := &query{
		server:     q.server,
		ctx:        q.ctx,
		settings:   q.settings,
		random:     q.random,
		reply:      new(dns.Msg),
		hasEDNS:    q.hasEDNS,
		subnet:     q.subnet,
		maxAnswers: q.maxAnswers,
		aliases:    append(q.aliases[:len(q.aliases):len(q.aliases)], q.name),
		buffers:    new(buffers),
	}
	if q.stale != "" {
		if q.staleChaseEnd.IsZero() {
			q.staleChaseEnd = time.Now().Add(staleChaseTimeout)
		}
		var cancel context.CancelFunc
		next.ctx, cancel = context.WithDeadline(q.ctx, q.staleChaseEnd)
		defer cancel()
	}
	next.setQuestion(host, qtype)
	next.resolve()
	q.stale, q.chaseFailed = cmp.Or(q.stale, next.stale), next.reply.Rcode == dns.RcodeServerFailure
	return q.appendChased(nil, next.reply.Answer)
}

// addChased completes an answer that is an alias. If the lookup of its target has failed, so does
// the query: the alias alone would say that the target has no address.
func (q *query) addChased(records []dns.RR) {
	if q.chaseFailed && q.qtype != dns.TypeCNAME {
		q.reply.Answer, q.reply.Rcode = nil, dns.RcodeServerFailure
		return
	}
	q.reply.Answer = append(q.reply.Answer, records...)
}

// appendChased appends the aliases and addresses among records, once each, as far as the
// client has room for them.
func (q *query) appendChased(found, records []dns.RR) []dns.RR {
	for _, rr := range records {
		switch rr.Header().Rrtype {
		case dns.TypeCNAME, dns.TypeA, dns.TypeAAAA:
			known := slices.ContainsFunc(found, func(f dns.RR) bool { return dns.IsDuplicate(f, rr) })
			if !known && (q.hasEDNS || len(found) < maxChasedRecords) {
				found = append(found, rr)
			}
		}
	}
	return found
}

// chaseOutside has other servers resolve a host name. After one failure it tries no more
// for this query, because the client is waiting.
func (q *query) chaseOutside(host string) (found []dns.RR) {
	if q.settings.recursors == nil || q.cannotChase {
		return nil
	}
	ctx, cancel := context.WithTimeout(q.ctx, chaseTimeout)
	defer cancel()
	types := []uint16{q.qtype}
	if q.qtype != dns.TypeA && q.qtype != dns.TypeAAAA {
		types = []uint16{dns.TypeA, dns.TypeAAAA}
	}
	for _, qtype := range types {
		ask := recursor.Question{Name: strings.ToLower(host), Type: qtype, Class: dns.ClassINET, Flags: recursor.RecursionDesired}
		reply, err := q.settings.recursors.Ask(ctx, ask, false)
		if err != nil {
			q.server.logFailure(host, err)
			q.cannotChase = true
			break
		}
		found = q.appendChased(found, reply.Records())
	}
	return found
}

// chaseService is chase for a service, with its TTL at most.
func (q *query) chaseService(host string, ttl uint32) []dns.RR {
	found := q.chase(host)
	for _, rr := range found {
		rr.Header().Ttl = min(rr.Header().Ttl, ttl)
	}
	return found
}

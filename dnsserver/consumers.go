package dnsserver

import (
	"net/netip"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog/consumer"
)

// recordConsumer reports the client of a complete reply about a service. instances is the number of instances of
// this datacenter in the lookup's result.
func (q *query) recordConsumer(service string, tags []string, instances int, version consumer.Version) {
	recorder := q.server.config.Consumers
	if recorder == nil {
		return
	}
	l := consumer.Lookup{Service: service, Selector: q.relative, Tags: consumer.JoinTags(tags), Channel: consumer.DNSAddresses}
	if c, ok := q.ctx.(*queryContext); ok {
		l.Address = c.client
	} else {
		l.Address, _ = q.ctx.Value(clientKey{}).(netip.Addr)
	}
	switch {
	case q.qtype == dns.TypeSRV:
		l.Channel = consumer.DNSServices
	case q.qtype == dns.TypeA:
	default:
		// Resolvers ask for AAAA records along with A records. A reply without any says nothing about the latter.
		l.Selector += " " + kindOf(q.qtype)
		instances = min(instances, len(q.reply.Answer))
	}
	var ttl time.Duration
	if len(q.reply.Answer) > 0 {
		ttl = time.Duration(q.reply.Answer[0].Header().Ttl) * time.Second
	}
	recorder.Served(l, version, instances == 0, ttl)
}

// ServiceTTL returns the TTL of the answers about a service.
func (s *Server) ServiceTTL(service string) time.Duration {
	return time.Duration(s.settings.Load().serviceTTL(strings.ToLower(service))) * time.Second
}

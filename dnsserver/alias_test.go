package dnsserver

import (
	"context"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// aliasLookup returns a catalog of services and nodes with host names, with IP
// addresses, and with both.
func aliasLookup() Lookup {
	node := func(name, address string) *catalog.Node {
		return &catalog.Node{Name: name, Address: address, Meta: map[string]string{"rack": "r1"}}
	}
	plain, other, named := node("plain", "10.0.0.1"), node("other", "10.0.0.2"), node("named", "host.example.com")
	half := node("half", "host.example.com")
	half.TaggedAddresses = map[string]string{tagIPv4: "10.0.0.3"}
	tagged := map[string]catalog.ServiceAddress{tagIPv4: {Address: "10.0.0.4"}}
	dual := map[string]catalog.ServiceAddress{tagIPv4: {Address: "10.0.0.5"}, tagIPv6: {Address: "2001:db8::5"}}
	return lookupIn([]health.Entry{
		instance(plain, catalog.Service{Name: "mixed", ID: "1", Address: "10.0.0.9"}),
		instance(other, catalog.Service{Name: "mixed", ID: "2", Address: "api.example.com"}),
		instance(plain, catalog.Service{Name: "mixed6", ID: "1", Address: "2001:db8::9"}),
		instance(other, catalog.Service{Name: "mixed6", ID: "2", Address: "api.example.com"}),
		instance(plain, catalog.Service{Name: "bynode", ID: "1"}),
		instance(named, catalog.Service{Name: "bynode", ID: "2"}),
		instance(named, catalog.Service{Name: "tagged", TaggedAddresses: tagged}),
		instance(plain, catalog.Service{Name: "sick", ID: "1"}, health.Critical),
		instance(other, catalog.Service{Name: "sick", ID: "2", Address: "api.example.com"}),
		instance(plain, catalog.Service{Name: "onnode", Port: 1, Address: "named.node.consul"}),
		instance(plain, catalog.Service{Name: "onalias", Port: 2, Address: "onnode.service.consul"}),
		instance(plain, catalog.Service{Name: "dual", Address: "10.0.0.5", TaggedAddresses: dual}),
		instance(plain, catalog.Service{Name: "todual", Port: 3, Address: "dual.service.consul"}),
		instance(named, catalog.Service{Name: "onnamed", Port: 4}),
		instance(named, catalog.Service{Name: "owned", Port: 5, Address: "10.0.0.6"}),
		instance(named, catalog.Service{Name: "consul", ID: "1"}),
		instance(plain, catalog.Service{Name: "consul", ID: "2"}),
	}, half)
}

// TestAliasStandsAlone queries names that have IP addresses, a host name, or both.
func TestAliasStandsAlone(t *testing.T) {
	s := newServer(t, aliasLookup())
	txt := []string{`half.node.consul. 0 IN TXT "rack=r1"`}
	for _, c := range []answerCase{
		{ask: "mixed.service.consul", qtype: "A", answer: []string{"mixed.service.consul. 0 IN A 10.0.0.9"}},
		{ask: "mixed.service.consul", qtype: "ANY", answer: []string{"mixed.service.consul. 0 IN A 10.0.0.9"}},
		noData("mixed.service.consul", "AAAA"),
		noData("mixed.service.consul", "CNAME"),
		noData("mixed.service.consul", "TXT"),
		{ask: "mixed6.service.consul", qtype: "AAAA", answer: []string{"mixed6.service.consul. 0 IN AAAA 2001:db8::9"}},
		noData("mixed6.service.consul", "A"),
		{ask: "bynode.service.consul", qtype: "A", answer: []string{"bynode.service.consul. 0 IN A 10.0.0.1"}},
		noData("bynode.service.consul", "AAAA"),
		{ask: "tagged.service.consul", qtype: "A", answer: []string{"tagged.service.consul. 0 IN A 10.0.0.4"}},
		noData("tagged.service.consul", "AAAA"), // not the host name of its node
		{ask: "sick.service.consul", qtype: "AAAA", answer: []string{"sick.service.consul. 0 IN CNAME api.example.com."}},

		// If the alias's target has both address families, the reply includes its address of the
		// queried family.
		{ask: "todual.service.consul", qtype: "A", answer: []string{
			"todual.service.consul. 0 IN CNAME dual.service.consul.", "dual.service.consul. 0 IN A 10.0.0.5"}},
		{ask: "todual.service.consul", qtype: "AAAA", answer: []string{
			"todual.service.consul. 0 IN CNAME dual.service.consul.", "dual.service.consul. 0 IN AAAA 2001:db8::5"}},

		// SRV and NS targets are never aliases, and an alias has no other records.
		{ask: "onnode.service.consul", qtype: "SRV", answer: []string{"onnode.service.consul. 0 IN SRV 1 1 1 host.example.com."},
			additional: []string{`plain.node.dc1.consul. 0 IN TXT "rack=r1"`}},
		{ask: "onalias.service.consul", qtype: "SRV", answer: []string{"onalias.service.consul. 0 IN SRV 1 1 2 host.example.com."},
			additional: []string{`plain.node.dc1.consul. 0 IN TXT "rack=r1"`}},
		{ask: "onnamed.service.consul", qtype: "SRV", answer: []string{"onnamed.service.consul. 0 IN SRV 1 1 4 host.example.com."}},
		{ask: "owned.service.consul", qtype: "SRV", answer: []string{"owned.service.consul. 0 IN SRV 1 1 5 0a000006.addr.dc1.consul."},
			additional: []string{"0a000006.addr.dc1.consul. 0 IN A 10.0.0.6"}},
		{ask: "consul", qtype: "NS", answer: []string{"consul. 0 IN NS plain.node.dc1.consul."},
			additional: []string{"plain.node.dc1.consul. 0 IN A 10.0.0.1"}},

		{ask: "named.node.consul", qtype: "A", answer: []string{"named.node.consul. 0 IN CNAME host.example.com."}},
		{ask: "named.node.consul", qtype: "AAAA", answer: []string{"named.node.consul. 0 IN CNAME host.example.com."}},
		{ask: "named.node.consul", qtype: "ANY", answer: []string{"named.node.consul. 0 IN CNAME host.example.com."}},
		{ask: "named.node.consul", qtype: "TXT", answer: []string{"named.node.consul. 0 IN CNAME host.example.com."}},
		{ask: "half.node.consul", qtype: "A", answer: []string{"half.node.consul. 0 IN A 10.0.0.3"}, additional: txt},
		{ask: "half.node.consul", qtype: "AAAA", additional: txt},
		{ask: "half.node.consul", qtype: "TXT", answer: txt},
	} {
		c.check(t, s)
	}
}

// TestAliasInAnyOrder checks that the random order of instances does not decide
// whether a name is an alias.
func TestAliasInAnyOrder(t *testing.T) {
	s := newServer(t, aliasLookup())
	for range 50 {
		for _, qtype := range []string{"A", "AAAA", "ANY", "TXT"} {
			for _, name := range []string{"mixed.service.consul", "mixed6.service.consul", "bynode.service.consul"} {
				for _, rr := range s.Answer(context.Background(), question(name, qtype), UDP).Answer {
					if rr.Header().Rrtype == dns.TypeCNAME {
						t.Fatalf("%s %s: got %v", name, qtype, rr)
					}
				}
			}
		}
	}
}

package dnsserver

import (
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// The server and its explanations treat only in-addr.arpa and ip6.arpa as reverse zones.
func TestNamesUnderArpa(t *testing.T) {
	node := &catalog.Node{Name: "n1", Address: "10.0.0.1"}
	lookup := lookupIn([]health.Entry{
		instance(node, catalog.Service{Name: "web", Address: "10.0.0.5"}),
		instance(node, catalog.Service{Name: "alias", Address: "n1.node.consul.home.arpa"}),
	})
	const reverseTTL = "reverse lookups are never cached"
	for _, c := range []struct {
		domain, name, qtype string
		code, answer        string // answer is the data of the last record
		explanation         string // a part of the explanation's Service, Text or TTL
	}{
		{"consul.home.arpa.", "web.service.consul.home.arpa", "A", "NOERROR", "10.0.0.5", "web"},
		{"consul.home.arpa.", "n1.node.consul.HOME.ARPA", "A", "NOERROR", "10.0.0.1", "node_ttl"},
		{"consul.home.arpa.", "alias.service.consul.home.arpa", "A", "NOERROR", "10.0.0.1", "alias"},
		{"consul.home.arpa.", "n2.node.consul.home.arpa", "A", "NXDOMAIN", "", `node "n2" does not exist`},
		{"consul.home.arpa.", "5.0.0.10.in-addr.arpa", "PTR", "NOERROR", "web.service.dc1.consul.home.arpa.", reverseTTL},
		{"consul.home.arpa.", "nas.home.arpa", "A", "REFUSED", "", "outside"},

		{"consul.", "nas.home.arpa", "A", "REFUSED", "", "outside"},
		{"consul.", "ipv4only.arpa", "AAAA", "REFUSED", "", "outside"},
		{"consul.", "arpa", "PTR", "REFUSED", "", "outside"},
		{"consul.", "not-in-addr.arpa", "PTR", "REFUSED", "", "outside"},
		{"consul.", `escaped\.ip6.arpa`, "PTR", "REFUSED", "", "outside"},
		{"consul.", "in-addr.arpa", "PTR", "NXDOMAIN", "", reverseTTL},
		{"consul.", "8.0.0.10.IN-ADDR.ARPA", "PTR", "NXDOMAIN", "", reverseTTL},
		{"consul.", "d.f.ip6.arpa", "PTR", "NXDOMAIN", "", reverseTTL},

		// The reverse zones take precedence over a domain that contains them.
		{"arpa.", "web.service.arpa", "A", "NOERROR", "10.0.0.5", "web"},
		{"arpa.", "1.0.0.10.in-addr.arpa", "PTR", "NOERROR", "n1.node.dc1.arpa.", reverseTTL},
	} {
		s := newServer(t, lookup, func(config *Config) { config.Domain = c.domain })
		reply, answer := s.Answer(t.Context(), question(c.name, c.qtype), TCP), ""
		if n := len(reply.Answer); n > 0 {
			answer = recordOf(reply.Answer[n-1]).Data
		}
		if dns.RcodeToString[reply.Rcode] != c.code || answer != c.answer || reply.Authoritative == (c.code == "REFUSED") {
			t.Errorf("%+v: got the reply\n%v", c, reply)
		}
		x, err := s.Explain(t.Context(), func(own Lookup) Lookup { return own }, c.name, c.qtype)
		if err != nil || x.Code != c.code || !strings.Contains(x.Service+x.Text+x.TTL, c.explanation) {
			t.Errorf("%+v: got the explanation %+v, %v", c, x, err)
		}
	}
}

// Recursors get the names under arpa that are in another domain, and unknown addresses. They never
// get a name in the server's own domain.
func TestForwardingOfNamesUnderArpa(t *testing.T) {
	for _, c := range []struct{ domain, name, explanation string }{
		{"consul.", "nas.home.arpa", "outside the agent's domains"},
		{"consul.home.arpa.", "nas.home.arpa", "outside the agent's domains"},
		{"consul.home.arpa.", "none.service.consul.home.arpa", ""}, // not forwarded
		{"consul.home.arpa.", "1.2.0.192.in-addr.arpa", "has this address"},
		{"arpa.", "1.2.0.192.in-addr.arpa", "has this address"},
	} {
		recursor, forwarded := startOther(t), c.explanation != ""
		s := newServer(t, vectorLookup(), forwarding(recursor), func(config *Config) { config.Domain = c.domain })
		s.Answer(t.Context(), question(c.name, "A"), UDP)
		if got := recursor.asked.Load(); (got > 0) != forwarded {
			t.Errorf("%+v: the recursor got %d queries", c, got)
		}
		x, err := s.Explain(t.Context(), func(own Lookup) Lookup { return own }, c.name, "A")
		if err != nil || (x.Code == "") != forwarded || !strings.Contains(x.Text, c.explanation) {
			t.Errorf("%+v: got the explanation %+v, %v", c, x, err)
		}
	}
}

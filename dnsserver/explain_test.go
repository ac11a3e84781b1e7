package dnsserver

import (
	"testing"
	"time"
)

func ownLookup(own Lookup) Lookup { return own }

func TestExplainIsNotCountedAsAQuery(t *testing.T) {
	lookup, counted := newMemoryCatalog(), new(effects)
	lookup.lag = time.Minute
	s := newServer(t, lookup, counted.record)
	for _, name := range []string{"web.service.consul", "missing.service.consul"} {
		if _, err := s.Explain(t.Context(), ownLookup, name, "A"); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := counted.String(), new(effects).String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Resolvers take the TTL of a reply without answers from its SOA record, if it has one.
func TestExplainNamesTheNegativeTTLOnlyIfItApplies(t *testing.T) {
	s := newServer(t, newMemoryCatalog())
	for _, tc := range []struct{ name, qtype, want string }{
		{"missing.node.consul", "A", "dns_config.soa.min_ttl"},
		{"web.service.consul", "AAAA", "dns_config.soa.min_ttl"},
		{"host.node.consul", "A", "dns_config.node_ttl"},
		{"host.node.consul", "AAAA", ""},
	} {
		x, err := s.Explain(t.Context(), ownLookup, tc.name, tc.qtype)
		if err != nil {
			t.Fatal(err)
		}
		if x.TTL != tc.want {
			t.Errorf("%s %s: the TTL is from %q, want %q", tc.name, tc.qtype, x.TTL, tc.want)
		}
	}
}

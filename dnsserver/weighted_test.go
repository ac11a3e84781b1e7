package dnsserver

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// canary returns instances with the weights 95, 5 and 0, in the zones a, b and b.
func canary(overload int) Lookup {
	var entries []health.Entry
	for i, weight := range []int{95, 5, 0} {
		node := &catalog.Node{Name: fmt.Sprint("n", i), Address: fmt.Sprint("10.0.0.", i), Locality: &catalog.Locality{Zone: "abb"[i : i+1]}}
		e := instance(node, catalog.Service{Name: "web", Port: 80 + i, Tags: []string{node.Name}, Weights: catalog.Weights{Passing: weight, Warning: 1}}, health.Passing)
		e.MaxOverloadPercent = overload
		entries = append(entries, e)
	}
	return lookupIn(entries)
}

func TestWeightedAddresses(t *testing.T) {
	s := newServer(t, canary(0), func(c *Config) { c.Settings.ServiceTTL = map[string]time.Duration{"*": time.Minute} })
	counts := map[string]int{}
	for range 4000 {
		counts[strings.Join(lines(s.Answer(t.Context(), question("web.weighted.consul", "A"), TCP).Answer), ",")]++
	}
	if n := counts["web.weighted.consul. 0 IN A 10.0.0.1"]; len(counts) != 2 || n < 160 || n > 240 || counts["web.weighted.consul. 0 IN A 10.0.0.0"] == 0 {
		t.Errorf("got %v, want single addresses with TTL 0, and the canary in 5%%", counts)
	}
}

func TestWeightedNames(t *testing.T) {
	for _, tt := range []struct {
		name, datacenter, zone string
		want                   string // port=weight
	}{
		{"web.weighted", "dc1", "", "80=65280 81=3436 82=0"},
		{"_web._tcp.weighted", "dc1", "", "80=65280 81=3436 82=0"},
		{"_web._n1.weighted.dc1", "dc1", "", "81=65280"},
		{"n2.web.weighted.dc1.dc", "dc1", "", "82=0"},
		{"db.weighted", "dc1", "", ""},
		{"weighted", "dc1", "", ""},

		// A datacenter can have the name of the keyword.
		{"web.service.weighted", "weighted", "", "80=95 81=5 82=0"},
		{"_web._tcp.weighted", "weighted", "", "80=95 81=5 82=0"},
		{"web.weighted", "weighted", "", "80=65280 81=3436 82=0"},

		{"web.service", "dc1", "a", "80=95"},
		{"web.service", "dc1", "b", "80=65280 81=11520 82=0"},
		{"web.weighted", "dc1", "a", "80=65280"},
		{"n1.web.service", "dc1", "a", "81=5"},
		{"web.service.dc2", "dc1", "a", "80=95 81=5 82=0"},
	} {
		s := newServer(t, canary(50), func(c *Config) { c.Datacenter, c.LocalityZone, c.Federated = tt.datacenter, tt.zone, true })
		var got []string
		for _, rr := range s.Answer(t.Context(), question(tt.name+".consul", "SRV"), TCP).Answer {
			got = append(got, fmt.Sprintf("%d=%d", rr.(*dns.SRV).Port, rr.(*dns.SRV).Weight))
		}
		if slices.Sort(got); strings.Join(got, " ") != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestPreferredZoneLacksTheFamily(t *testing.T) {
	var entries []health.Entry
	for zone, address := range map[string]string{"a": "10.0.0.1", "b": "fd00::1"} {
		e := instance(&catalog.Node{Name: zone, Address: address, Locality: &catalog.Locality{Zone: zone}}, catalog.Service{Name: "web"})
		e.MaxOverloadPercent = 50
		entries = append(entries, e)
	}
	s := newServer(t, lookupIn(entries), func(c *Config) { c.LocalityZone = "b" })
	for _, qtype := range []string{"A", "AAAA"} {
		if got := s.Answer(t.Context(), question("web.service.consul", qtype), TCP).Answer; len(got) != 1 {
			t.Errorf("%s: got %v", qtype, got)
		}
	}
}

// BenchmarkWeighted compares a weighted query with the service query of the same type.
func BenchmarkWeighted(b *testing.B) {
	for _, c := range benchCases {
		b.Run(c.name, func(b *testing.B) {
			s, sc := newServer(b, benchLookup(c.instances), func(c *Config) { c.Random = nil }), new(scratch)
			var out []byte
			respond := func(name string) func() {
				request, _ := c.request(b)
				request.Question[0].Name = name
				packed, _ := request.Pack()
				return func() {
					ctx := newQueryContext(context.Background(), lookupTimeout, netip.Addr{})
					out = s.respond(ctx, packed, out[:0], UDP, sc)
					ctx.end()
				}
			}
			compare(b, respond("web.weighted.consul."), respond("web.service.consul."))
		})
	}
}

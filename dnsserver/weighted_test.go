package dnsserver

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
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
		s := newServer(t, canary(50), func(c *Config) { c.Datacenter, c.LocalityZone = tt.datacenter, tt.zone })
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

// manyInstances returns instances of which every tenth has ten times the weight.
func manyInstances(n int) (entries []health.Entry) {
	for i := range n {
		node := &catalog.Node{Name: fmt.Sprint("n", i), Address: fmt.Sprintf("10.0.%d.%d", i>>8, i&255)}
		weight := 1
		if i%10 == 0 {
			weight = 10
		}
		entries = append(entries, instance(node, catalog.Service{Name: "web", Port: 80, Weights: catalog.Weights{Passing: weight, Warning: 1}}, health.Passing))
	}
	return entries
}

// sharedLookup returns the same result each time, as an agent does until the service changes.
type sharedLookup struct{ entries []health.Entry }

func (l *sharedLookup) Read(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error) {
	return l.entries, mvcc.Meta{}, nil
}

func (*sharedLookup) TryRead(mvcc.ReadOptions, any) (any, mvcc.Meta, bool) {
	return nil, mvcc.Meta{}, false
}

func TestPlansFollowTheEntries(t *testing.T) {
	lookup := new(sharedLookup)
	s := newServer(t, lookup)
	all := manyInstances(3 * maxDraws)
	for _, lookup.entries = range [][]health.Entry{all, all[:5], all[5:10], all} {
		for range 2 {
			want := map[string]bool{}
			for _, e := range lookup.entries {
				want[e.Node.Address] = true
			}
			answers := s.Answer(t.Context(), question("web.service.consul", "A"), TCP).Answer
			for _, rr := range answers {
				delete(want, rr.(*dns.A).A.String())
			}
			if len(answers) != len(lookup.entries) || len(want) > 0 {
				t.Errorf("got %d answers for %d instances, without %v", len(answers), len(lookup.entries), want)
			}
		}
	}
}

func TestPartialWeightedSRVIsMarkedTruncated(t *testing.T) {
	s := newServer(t, &sharedLookup{manyInstances(20)})
	for name, want := range map[string]bool{"web.weighted.consul": true, "web.service.consul": false} {
		if reply := s.Answer(t.Context(), question(name, "SRV"), UDP); reply.Truncated != want || len(reply.Answer) == 0 {
			t.Errorf("%s: got %v", name, reply)
		}
	}
}

func TestWeightedAddressesIncludeHostNames(t *testing.T) {
	for host, want := range map[string]int{"10090909.addr.dc1.consul": 95, "old.example.test": 0} {
		s := newServer(t, &sharedLookup{[]health.Entry{
			instance(&catalog.Node{Name: "a"}, catalog.Service{Name: "web", Address: host, Weights: catalog.Weights{Passing: 95}}, health.Passing),
			instance(&catalog.Node{Name: "b"}, catalog.Service{Name: "web", Address: "10.0.0.2", Weights: catalog.Weights{Passing: 5}}, health.Passing),
		}})
		aliases := 0
		for range 2000 {
			answers := s.Answer(t.Context(), question("web.weighted.consul", "A"), UDP).Answer
			if _, ok := answers[len(answers)-1].(*dns.A); !ok {
				t.Fatalf("%s: got %v", host, answers)
			}
			aliases += len(answers) - 1
		}
		if got := aliases / 20; got < want-2 || got > want+2 {
			t.Errorf("%s got %d%% of the answers, want %d%%", host, got, want)
		}
	}
}

// BenchmarkServiceSize compares a query of 5,000 instances with one of 30.
func BenchmarkServiceSize(b *testing.B) {
	for _, c := range [][2]string{{"service", "A"}, {"service", "AAAA"}, {"service", "SRV"}, {"weighted", "A"}} {
		b.Run(c[0]+"-"+c[1], func(b *testing.B) {
			packed, _ := question("web."+c[0]+".consul", c[1]).Pack()
			respond := func(instances int) func() {
				s, sc := newServer(b, &sharedLookup{manyInstances(instances)}, func(c *Config) { c.Random = nil }), new(scratch)
				var out []byte
				return func() { out = s.respond(context.Background(), packed, out[:0], UDP, sc) }
			}
			compare(b, respond(5000), respond(30))
		})
	}
}

// For a weighted name, an instance with a host name must not be the only answer to AAAA queries
// while other instances have IPv4 addresses. Clients prefer IPv6, so that instance would get all
// their traffic.
func TestHostNameDoesNotTakeOverAFamily(t *testing.T) {
	s := newServer(t, &sharedLookup{[]health.Entry{
		instance(&catalog.Node{Name: "a"}, catalog.Service{Name: "web", Address: "20010db8000000000000000000000001.addr.dc1.consul"}, health.Passing),
		instance(&catalog.Node{Name: "b"}, catalog.Service{Name: "web", Address: "10.0.0.2"}, health.Passing),
	}})
	if reply := s.Answer(t.Context(), question("web.weighted.consul", "AAAA"), UDP); len(reply.Answer) != 0 || reply.Rcode != dns.RcodeSuccess {
		t.Errorf("got %v", reply)
	}
}

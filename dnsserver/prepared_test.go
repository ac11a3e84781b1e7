package dnsserver

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

// TestPreparedQueries resolves the names of prepared queries. The queries find two instances, of
// which the second is nearer to the client 10.0.0.9.
func TestPreparedQueries(t *testing.T) {
	a, b := &catalog.Node{Name: "a", Address: "10.0.0.1"}, &catalog.Node{Name: "b", Address: "10.0.0.2"}
	web := []health.Entry{instance(a, catalog.Service{Name: "web", Port: 80}), instance(b, catalog.Service{Name: "web", Port: 81}, health.Critical)}
	self := instance(a, catalog.Service{Name: "web", Address: "self.query.consul"})
	s := newServer(t, fakeLookup{prepared: func(e *prepared.Execute) *prepared.Found {
		found := &prepared.Found{Service: "Web", Entries: web, Ignored: []string{web[1].Checks[0].ID}}
		switch e.Name {
		case "web":
		case "with.dots":
			found.TTL = "17s"
		case "near":
			if e.Address == "10.0.0.9" && e.Agent == "m1" {
				found.Distances = []float64{0.2, 0.1}
			}
		case "self": // an alias of the query itself
			found.Entries = []health.Entry{self}
		case "empty":
			found.Entries = nil
		default:
			return nil
		}
		return found
	}}, func(c *Config) { c.Settings.ServiceTTL = map[string]time.Duration{"web": 5 * time.Second} })
	for _, c := range []struct {
		name, qtype string
		rcode       int
		want        string
	}{
		{"web.query.consul", "A", 0, "5 IN A 10.0.0.1, 5 IN A 10.0.0.2"},
		{"WEB.query.dc1.consul", "A", 0, "5 IN A 10.0.0.1, 5 IN A 10.0.0.2"},
		{"with.dots.query.consul", "A", 0, "17 IN A 10.0.0.1, 17 IN A 10.0.0.2"},
		{"_web._tcp.query.consul", "SRV", 0, "5 IN SRV 1 1 80 a.node.dc1.consul., 5 IN SRV 1 1 81 b.node.dc1.consul."},
		{"web.query.consul", "AAAA", 0, ""},
		{"self.query.consul", "A", 0, "5 IN A 10.0.0.1"},
		{"empty.query.consul", "A", dns.RcodeNameError, ""},
		{"none.query.consul", "A", dns.RcodeNameError, ""},
		{"web.query.dc1.dc.consul", "A", dns.RcodeNameError, ""},
		{"web.query.dc9.consul", "A", dns.RcodeNameError, ""},
	} {
		reply := s.Answer(t.Context(), question(c.name, c.qtype), TCP)
		var got []string
		for _, line := range lines(reply.Answer) {
			_, record, _ := strings.Cut(line, " ")
			got = append(got, record)
		}
		if strings.Join(got, ", ") != c.want || reply.Rcode != c.rcode || (c.want == "") != (len(reply.Ns) == 1) {
			t.Errorf("%s %s: got %s\n%s, want %s", c.name, c.qtype, dns.RcodeToString[reply.Rcode], reply, c.want)
		}
	}

	// The instance that is nearest to the client comes first. The client is identified by the EDNS
	// client subnet, or else by the source address of its packet.
	told := question("near.query.consul", "A")
	told.SetEdns0(1232, false)
	told.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 32, Address: net.IPv4(10, 0, 0, 9)}}
	for range 20 {
		ctx := newQueryContext(t.Context(), time.Minute, netip.MustParseAddr("10.0.0.9"))
		for _, reply := range []*dns.Msg{s.Answer(t.Context(), told, UDP), s.Answer(ctx, question("near.query.consul", "A"), UDP)} {
			if len(reply.Answer) != 2 || !reply.Answer[0].(*dns.A).A.Equal(net.IPv4(10, 0, 0, 2)) {
				t.Fatalf("the nearest is not the first of %v", reply.Answer)
			}
		}
		ctx.end()
	}
	scope := func(m *dns.Msg) uint8 { return m.IsEdns0().Option[0].(*dns.EDNS0_SUBNET).SourceScope }
	if got := scope(s.Answer(t.Context(), told, UDP)); got != 32 {
		t.Errorf("the answer is for a network of %d bits, want 32", got)
	}
	if !slices.Equal(told.IsEdns0().Option[0].(*dns.EDNS0_SUBNET).Address.To4(), []byte{10, 0, 0, 9}) {
		t.Error("the request was modified")
	}
}

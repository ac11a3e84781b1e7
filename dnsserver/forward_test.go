package dnsserver

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// otherServer is an upstream DNS server on loopback that serves records given in zone file syntax.
// It answers NXDOMAIN for other names.
type otherServer struct {
	address netip.AddrPort
	asked   atomic.Int32
	fails   atomic.Bool
	silent  sync.RWMutex // locked while the server must not answer
	// before, if it is set, is called with the name before each answer.
	before atomic.Pointer[func(name string)]
	// hidden is how many of the last records do not exist yet. If it is positive, replies have a negative TTL of an hour.
	hidden atomic.Int32
}

func startOther(t testing.TB, records ...string) *otherServer {
	t.Helper()
	var known []dns.RR
	for _, text := range records {
		rr, err := dns.NewRR(text)
		if err != nil {
			t.Fatal(err)
		}
		known = append(known, rr)
	}
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	o := &otherServer{address: netip.MustParseAddrPort(packets.LocalAddr().String())}
	started := make(chan struct{})
	server := &dns.Server{PacketConn: packets, NotifyStartedFunc: func() { close(started) }}
	server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
		o.asked.Add(1)
		if before := o.before.Load(); before != nil {
			(*before)(r.Question[0].Name)
		}
		o.silent.RLock()
		defer o.silent.RUnlock()
		m := new(dns.Msg).SetRcode(r, dns.RcodeNameError)
		m.RecursionAvailable = true
		name, qtype := r.Question[0].Name, r.Question[0].Qtype
		hidden := int(o.hidden.Load())
		if hidden > 0 {
			m.Ns = []dns.RR{&dns.SOA{Hdr: dns.RR_Header{Name: ".", Rrtype: dns.TypeSOA, Class: dns.ClassINET, Ttl: 3600}, Ns: ".", Mbox: ".", Minttl: 3600}}
		}
		known := known[:len(known)-hidden]
		for range known {
			for _, rr := range known {
				if strings.EqualFold(rr.Header().Name, name) && !slices.Contains(m.Answer, rr) {
					m.Rcode = dns.RcodeSuccess
					if alias, ok := rr.(*dns.CNAME); ok {
						m.Answer, name = append(m.Answer, rr), alias.Target
					} else if rr.Header().Rrtype == qtype {
						m.Answer = append(m.Answer, rr)
					}
				}
			}
		}
		if o.fails.Load() {
			m.Rcode, m.Answer = dns.RcodeServerFailure, nil
		}
		if opt := r.IsEdns0(); opt != nil {
			m.SetEdns0(1232, opt.Do())
			if subnet := subnetOf(opt); subnet != nil {
				subnet.SourceScope = 20
				m.IsEdns0().Option = append(m.IsEdns0().Option, subnet)
			}
		}
		m.Compress = true
		w.WriteMsg(m)
	})
	go server.ActivateAndServe()
	<-started
	t.Cleanup(func() { server.Shutdown() })
	return o
}

// forwarding returns an option that makes the given servers the recursors.
func forwarding(others ...*otherServer) func(*Config) {
	return func(c *Config) {
		c.Settings.RecursorTimeout = time.Minute
		for _, o := range others {
			c.Settings.Recursors = append(c.Settings.Recursors, o.address)
		}
	}
}

func TestForwarding(t *testing.T) {
	other := startOther(t, "www.example.com. 60 IN A 192.0.2.1", "alias.example.com. 60 IN CNAME www.example.com.",
		"1.2.0.192.in-addr.arpa. 60 IN PTR www.example.com.", "web.service.consul. 60 IN A 203.0.113.66")
	code := ""
	s := newServer(t, vectorLookup(), forwarding(other), func(c *Config) {
		c.Metrics = fakeMetrics{answered: func(_, of string, _ time.Duration) { code = of }}
	})
	soa := []string{soaLine}
	for _, c := range []struct {
		ask, qtype string
		rcode      int
		own        bool
		answer     []string
		authority  []string
	}{
		{ask: "www.example.com", qtype: "A", answer: []string{"www.example.com. 60 IN A 192.0.2.1"}},
		{ask: "WWW.Example.com", qtype: "A", answer: []string{"WWW.Example.com. 60 IN A 192.0.2.1"}},
		{ask: "alias.example.com", qtype: "A", answer: []string{"alias.example.com. 60 IN CNAME www.example.com.", "www.example.com. 60 IN A 192.0.2.1"}},
		{ask: "none.example.com", qtype: "A", rcode: dns.RcodeNameError},
		{ask: "example.com", qtype: "AXFR", rcode: dns.RcodeRefused},
		{ask: "1.2.0.192.in-addr.arpa", qtype: "PTR", answer: []string{"1.2.0.192.in-addr.arpa. 60 IN PTR www.example.com."}},
		{ask: "1.1.1.10.in-addr.arpa", qtype: "PTR", own: true, answer: []string{"1.1.1.10.in-addr.arpa. 0 IN PTR ext1.node.dc1.consul."}},
		{ask: "ext1.node.consul", qtype: "A", own: true, answer: []string{"ext1.node.consul. 0 IN A 10.1.1.1"}},
		{ask: "none.service.consul", qtype: "A", own: true, rcode: dns.RcodeNameError, authority: soa},
	} {
		request := question(c.ask, c.qtype)
		reply := s.Answer(t.Context(), request, UDP)
		if reply.Rcode != c.rcode || reply.Authoritative != c.own || !reply.RecursionAvailable || reply.Id != request.Id || !slices.Equal(reply.Question, request.Question) || code != dns.RcodeToString[c.rcode] {
			t.Errorf("%s: measured as %s, got\n%v", c.ask, code, reply)
		}
		if got := lines(reply.Answer); !slices.Equal(got, slices.Sorted(slices.Values(c.answer))) || !slices.Equal(lines(reply.Ns), slices.Sorted(slices.Values(c.authority))) {
			t.Errorf("%s: got %q and %q, want %q and %q", c.ask, got, lines(reply.Ns), c.answer, c.authority)
		}
	}
}

// Explain reports which names would be forwarded to the recursors, without querying them.
func TestExplainForwarding(t *testing.T) {
	other := startOther(t)
	s := newServer(t, vectorLookup(), forwarding(other))
	own := func(own Lookup) Lookup { return own }
	for name, want := range map[string]string{"192.0.2.1": "", "www.example.com": "", "10.1.1.1": "NOERROR", "none.service.consul": "NXDOMAIN"} {
		x, err := s.Explain(t.Context(), own, name, "")
		if err != nil || x.Code != want || strings.Contains(x.Text, "the query is forwarded to the recursors") != (want == "") {
			t.Errorf("%s: got %+v, %v", name, x, err)
		}
	}
	if other.asked.Load() > 0 {
		t.Error("the other server was asked")
	}
}

// If compression is disabled, replies from recursors are also sent without name compression.
func TestForwardingWithoutCompression(t *testing.T) {
	other := startOther(t, "www.example.com. 60 IN A 192.0.2.1")
	s := newServer(t, vectorLookup(), forwarding(other))
	set := s.settings.Load().Settings
	for _, c := range []struct {
		disabled bool
		names    int
	}{{false, 1}, {true, 2}, {false, 1}} {
		set.DisableCompression = c.disabled
		if err := s.Reload(set); err != nil {
			t.Fatal(err)
		}
		query, err := question("www.example.com", "A").Pack()
		if err != nil {
			t.Fatal(err)
		}
		reply := s.respond(t.Context(), query, nil, UDP, &scratch{buffers: *newBuffers()})
		if names := strings.Count(string(reply), "\x07example\x03com\x00"); names != c.names {
			t.Errorf("disable_compression = %v: the name stands %d times in %q, want %d", c.disabled, names, reply, c.names)
		}
	}
}

// The server passes EDNS data between the client and a recursor only if the data concerns the
// question itself. Options such as cookies are not passed on.
func TestForwardingWithEDNS(t *testing.T) {
	other := startOther(t, "www.example.com. 60 IN A 192.0.2.1")
	s := newServer(t, vectorLookup(), forwarding(other))
	for range 2 { // the second is from the cache
		request := question("www.example.com", "A")
		request.SetEdns0(1400, true)
		opt := request.IsEdns0()
		opt.Option = append(opt.Option,
			&dns.EDNS0_COOKIE{Code: dns.EDNS0COOKIE, Cookie: "0102030405060708"},
			&dns.EDNS0_SUBNET{Code: dns.EDNS0SUBNET, Family: 1, SourceNetmask: 24, Address: net.IPv4(192, 0, 2, 0)})
		reply := s.Answer(t.Context(), request, UDP)
		got := reply.IsEdns0()
		if len(reply.Answer) != 1 || got == nil || got.UDPSize() != 1400 || !got.Do() || len(got.Option) != 1 {
			t.Fatalf("got\n%v", reply)
		}
		if subnet := subnetOf(got); subnet == nil || subnet.SourceNetmask != 24 || subnet.SourceScope != 20 || !subnet.Address.Equal(net.IPv4(192, 0, 2, 0)) {
			t.Errorf("got %v", got)
		}
	}
	if n := other.asked.Load(); n != 1 {
		t.Errorf("the other server was asked %d times", n)
	}
	if reply := s.Answer(t.Context(), question("www.example.com", "A"), UDP); reply.IsEdns0() != nil {
		t.Errorf("a client without EDNS got\n%v", reply)
	}
}

func TestWhyNobodyAnswers(t *testing.T) {
	gone := startOther(t)
	s := newServer(t, vectorLookup(), forwarding(gone))
	request := question("www.example.com", "A")
	request.SetEdns0(1232, false)
	gone.fails.Store(true)
	packed, err := request.Pack()
	if err != nil {
		t.Fatal(err)
	}
	reply := new(dns.Msg)
	if err := reply.Unpack(ask(s, packed, UDP)); err != nil || reply.Rcode != dns.RcodeServerFailure || reply.Authoritative || !reply.RecursionAvailable {
		t.Fatalf("got %v\n%v", err, reply)
	}
	why, ok := reply.IsEdns0().Option[0].(*dns.EDNS0_EDE)
	if want := gone.address.String() + " answered SERVFAIL"; !ok || why.InfoCode != dns.ExtendedErrorCodeNoReachableAuthority || why.ExtraText != want {
		t.Errorf("got %v, want %s", reply.IsEdns0(), want)
	}
}

func TestForwardingOnlyWhileThereAreRecursors(t *testing.T) {
	other := startOther(t, "www.example.com. 60 IN A 192.0.2.1")
	s := newServer(t, vectorLookup())
	set := defaultSettings()
	for _, c := range []struct {
		recursors []netip.AddrPort
		rcode     int
	}{{nil, dns.RcodeRefused}, {[]netip.AddrPort{other.address}, dns.RcodeSuccess}, {nil, dns.RcodeRefused}} {
		set.Recursors, set.RecursorTimeout = c.recursors, time.Minute
		if err := s.Reload(set); err != nil {
			t.Fatal(err)
		}
		reply := s.Answer(t.Context(), question("www.example.com", "A"), UDP)
		if reply.Rcode != c.rcode || reply.RecursionAvailable != (c.recursors != nil) {
			t.Errorf("with recursors %v: got\n%v", c.recursors, reply)
		}
	}
}

// If an instance's address is a host name in another domain, the server resolves it through the
// recursors when it can.
func TestAliasesToOtherDomains(t *testing.T) {
	other := startOther(t, "api.example.com. 60 IN CNAME lb.example.com.", "lb.example.com. 60 IN A 192.0.2.1", "lb.example.com. 60 IN AAAA 2001:db8::1",
		"host.example.com. 60 IN A 192.0.2.2")
	s := newServer(t, aliasLookup(), forwarding(other), func(c *Config) {
		c.Settings.ServiceTTL = map[string]time.Duration{"*": 10 * time.Second}
		c.Settings.NodeTTL = 20 * time.Second
	})
	alias := "sick.service.consul. 10 IN CNAME api.example.com."
	chain := "api.example.com. 10 IN CNAME lb.example.com."
	v4, v6 := "lb.example.com. 10 IN A 192.0.2.1", "lb.example.com. 10 IN AAAA 2001:db8::1"
	for _, c := range []struct {
		ask, qtype string
		answer     []string
		additional []string
	}{
		{"sick.service.consul", "A", []string{alias, chain, v4}, nil},
		{"sick.service.consul", "AAAA", []string{alias, chain, v6}, nil},
		{"sick.service.consul", "ANY", []string{alias, chain, v4, v6}, nil},
		{"sick.service.consul", "SRV", []string{"sick.service.consul. 10 IN SRV 1 1 0 api.example.com."}, []string{chain, v4, `other.node.dc1.consul. 10 IN TXT "rack=r1"`}},
		{"named.node.consul", "A", []string{"named.node.consul. 20 IN CNAME host.example.com.", "host.example.com. 60 IN A 192.0.2.2"}, nil},
		{"onnode.service.consul", "A", []string{"onnode.service.consul. 10 IN CNAME named.node.consul.", "named.node.consul. 10 IN CNAME host.example.com.", "host.example.com. 10 IN A 192.0.2.2"}, nil},
	} {
		reply := s.Answer(t.Context(), question(c.ask, c.qtype), TCP)
		if got := lines(reply.Answer); !slices.Equal(got, slices.Sorted(slices.Values(c.answer))) {
			t.Errorf("%s %s: got %q, want %q", c.ask, c.qtype, got, c.answer)
		}
		if got := lines(reply.Extra); !slices.Equal(got, slices.Sorted(slices.Values(c.additional))) {
			t.Errorf("%s %s: got additional %q, want %q", c.ask, c.qtype, got, c.additional)
		}
	}
}

// Forwarded queries that wait for an unresponsive recursor do not prevent the server from answering
// local names.
func TestSilentRecursorsDoNotHoldUpLocalNames(t *testing.T) {
	other := startOther(t)
	other.silent.Lock()
	defer other.silent.Unlock()
	r := run(t, vectorLookup(), "127.0.0.1:0", forwarding(other))
	conn, err := net.Dial("udp", r.udp)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client := &dns.Client{Timeout: 30 * time.Second}
	for i := range 2 * maxUDPQueries {
		packed, err := question(fmt.Sprintf("%d.example.com", i%300), "A").Pack()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write(packed); err != nil {
			t.Fatal(err)
		}
		if i%100 == 0 {
			if _, _, err := client.Exchange(question("web.service.consul", "A"), r.udp); err != nil {
				t.Fatalf("after %d names of other domains: %v", i, err)
			}
		}
	}
}

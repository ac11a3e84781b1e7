package recursor

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/internal/wallclock/clocktest"
)

// upstream is a DNS server whose answers a test decides.
type upstream struct {
	address netip.AddrPort
	asked   atomic.Int32
	byTCP   atomic.Int32
	handler atomic.Pointer[dns.HandlerFunc]
}

// serve starts an upstream on loopback, by UDP and TCP on one port.
func serve(t testing.TB, handler dns.HandlerFunc) *upstream {
	t.Helper()
	var packets net.PacketConn
	var streams net.Listener
	for range 20 { // the port may be taken for TCP
		var err error
		if packets, err = net.ListenPacket("udp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		if streams, err = net.Listen("tcp", packets.LocalAddr().String()); err == nil {
			break
		}
		packets.Close()
	}
	if streams == nil {
		t.Fatal("no port is free for UDP and TCP")
	}
	u := &upstream{address: netip.MustParseAddrPort(packets.LocalAddr().String())}
	u.handler.Store(&handler)
	all := dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
		u.asked.Add(1)
		if _, ok := w.RemoteAddr().(*net.TCPAddr); ok {
			u.byTCP.Add(1)
		}
		(*u.handler.Load())(w, r)
	})
	for _, server := range []*dns.Server{{PacketConn: packets, Handler: all}, {Listener: streams, Handler: all}} {
		var started sync.WaitGroup
		started.Add(1)
		server.NotifyStartedFunc = started.Done
		go server.ActivateAndServe()
		started.Wait()
		t.Cleanup(func() { server.Shutdown() })
	}
	return u
}

func (u *upstream) answer(h dns.HandlerFunc) { u.handler.Store(&h) }

// reply returns a handler that responds with rcode and the records, which are in zone file syntax.
// An SOA record goes into the authority section.
func reply(rcode int, records ...string) dns.HandlerFunc {
	return func(w dns.ResponseWriter, r *dns.Msg) { w.WriteMsg(replyTo(r, rcode, records...)) }
}

func replyTo(r *dns.Msg, rcode int, records ...string) *dns.Msg {
	m := new(dns.Msg).SetRcode(r, rcode)
	m.RecursionAvailable = true
	for _, text := range records {
		rr, err := dns.NewRR(text)
		if err != nil {
			panic(err)
		}
		if rr.Header().Rrtype == dns.TypeSOA {
			m.Ns = append(m.Ns, rr)
		} else {
			m.Answer = append(m.Answer, rr)
		}
	}
	if opt := r.IsEdns0(); opt != nil {
		m.SetEdns0(4096, opt.Do())
	}
	return m
}

// silent never answers.
func silent(dns.ResponseWriter, *dns.Msg) {}

// clock is a clock that a test can advance.
type clock struct{ ahead atomic.Int64 }

func (c *clock) now() time.Time          { return time.Unix(1700000000, c.ahead.Load()) }
func (c *clock) advance(d time.Duration) { c.ahead.Add(int64(d)) }

// client returns a Client for upstreams.
func client(t testing.TB, timeout time.Duration, upstreams ...*upstream) (*Client, *clock) {
	t.Helper()
	time := &clock{}
	c := Config{Timeout: timeout, Clock: clocktest.Of(time.now), Logger: slog.New(slog.DiscardHandler)}
	for _, u := range upstreams {
		c.Servers = append(c.Servers, u.address)
	}
	r := New(c)
	t.Cleanup(r.Close)
	return r, time
}

// about returns a question for the A records of name.
func about(name string) Question {
	return Question{Name: name, Type: dns.TypeA, Class: dns.ClassINET, Flags: RecursionDesired}
}

package dnsserver

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// benchLookup returns a catalog with one service of n healthy instances, each on its
// own node.
func benchLookup(n int) Lookup {
	var entries []health.Entry
	for i := range n {
		node := &catalog.Node{Name: "node-" + string(rune('a'+i%26)) + string(rune('a'+i/26)), Address: net.IPv4(10, 1, byte(i>>8), byte(i)).String()}
		entries = append(entries, instance(node, catalog.Service{Name: "web", Port: 8000 + i, Weights: catalog.Weights{Passing: 1, Warning: 1}}, health.Passing, health.Passing))
	}
	return fakeLookup{service: func(context.Context, mvcc.ReadOptions, *health.ServiceQuery) ([]health.Entry, error) {
		return entries, nil
	}}
}

type benchCase struct {
	name, qtype string
	instances   int
	edns        uint16
}

var benchCases = []benchCase{{"A-3", "A", 3, 0}, {"SRV-3", "SRV", 3, 0}, {"A-50", "A", 50, 4096}, {"SRV-50", "SRV", 50, 4096}}

func (c benchCase) request(b *testing.B) (*dns.Msg, []byte) {
	request := question("web.service.consul", c.qtype)
	if c.edns > 0 {
		request.SetEdns0(c.edns, false)
	}
	packed, err := request.Pack()
	if err != nil {
		b.Fatal(err)
	}
	return request, packed
}

// BenchmarkPacker measures the encoding of a reply. The baseline is the library's
// encoder with a reused buffer.
func BenchmarkPacker(b *testing.B) {
	for _, c := range benchCases {
		b.Run(c.name, func(b *testing.B) {
			request, _ := c.request(b)
			reply := newServer(b, benchLookup(c.instances)).Answer(b.Context(), request, UDP)
			var p packer
			buffer := make([]byte, dns.MaxMsgSize)
			compare(b, func() {
				if _, ok := p.appendMessage(buffer[:0], reply); !ok {
					b.Fatal("the packer does not support the reply")
				}
			}, func() {
				if _, err := reply.PackBuffer(buffer); err != nil {
					b.Fatal(err)
				}
			})
		})
	}
}

// compare reports the speed of measured relative to the baseline.
func compare(b *testing.B, measured, baseline func()) {
	b.ReportAllocs()
	for b.Loop() {
		measured()
	}
	own := b.Elapsed() / time.Duration(b.N)
	b.StopTimer()
	begin := time.Now()
	for range b.N {
		baseline()
	}
	top := time.Since(begin) / time.Duration(b.N)
	b.ReportMetric(float64(top.Nanoseconds()), "baseline-ns/op")
	b.ReportMetric(float64(top)/float64(own), "share-of-baseline")
}

// BenchmarkUDP measures queries over real sockets. The baseline is a server of the
// library that returns a fixed message with the same records.
func BenchmarkUDP(b *testing.B) {
	for _, c := range benchCases {
		b.Run(c.name, func(b *testing.B) {
			lookup := benchLookup(c.instances)
			request, packed := c.request(b)
			fixed := newServer(b, lookup).Answer(context.Background(), request, UDP)
			own := run(b, lookup, "127.0.0.1:0").udp
			bare := bareServer(b, fixed)
			const rounds = 5
			var mine, baseline []float64
			for range rounds {
				mine = append(mine, flood(b, own, packed, 300*time.Millisecond))
				baseline = append(baseline, flood(b, bare, packed, 300*time.Millisecond))
			}
			for b.Loop() {
			}
			b.ReportMetric(0, "ns/op") // report queries per second instead
			slices.Sort(mine)
			slices.Sort(baseline)
			b.ReportMetric(mine[rounds/2], "queries/s")
			b.ReportMetric(baseline[rounds/2], "baseline-queries/s")
			b.ReportMetric(mine[rounds/2]/baseline[rounds/2], "share-of-baseline")
		})
	}
}

func bareServer(b *testing.B, fixed *dns.Msg) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	started := make(chan struct{})
	server := &dns.Server{
		PacketConn:        conn,
		NotifyStartedFunc: func() { close(started) },
		Handler: dns.HandlerFunc(func(w dns.ResponseWriter, r *dns.Msg) {
			reply := *fixed
			reply.Id = r.Id
			w.WriteMsg(&reply)
		}),
	}
	go server.ActivateAndServe()
	<-started
	b.Cleanup(func() { server.Shutdown() })
	return conn.LocalAddr().String()
}

// flood keeps 64 queries in flight from 8 sockets for the duration d and returns the
// number of replies per second.
func flood(b *testing.B, address string, query []byte, d time.Duration) float64 {
	const sockets, outstanding = 8, 8
	counts := make(chan int, sockets)
	deadline := time.Now().Add(d)
	for range sockets {
		conn, err := net.Dial("udp", address)
		if err != nil {
			b.Fatal(err)
		}
		go func() {
			defer conn.Close()
			conn.SetDeadline(deadline)
			reply := make([]byte, 65535)
			for range outstanding {
				conn.Write(query)
			}
			n := 0
			for {
				if _, err := conn.Read(reply); err != nil {
					counts <- n
					return
				}
				n++
				conn.Write(query)
			}
		}()
	}
	total := 0
	for range sockets {
		total += <-counts
	}
	return float64(total) / d.Seconds()
}

package dnsserver

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// A slow query does not delay later ones, concurrency is bounded, and every query is
// answered in the end.
func TestPipelinedQueries(t *testing.T) {
	const slow = 2 * maxPipelined
	for workers, want := range map[int]int32{maxTCPWorkers: maxPipelined, 4: 4 + 1} {
		synctest.Test(t, func(t *testing.T) {
			var blocked atomic.Int32
			release := make(chan struct{})
			lookup := fakeLookup{service: func(context.Context, mvcc.ReadOptions, *health.ServiceQuery) ([]health.Entry, error) {
				blocked.Add(1)
				<-release
				return nil, nil
			}}
			server := &streamServer{server: newServer(t, lookup), readCtx: t.Context(), queryCtx: t.Context(),
				workers: make(chan struct{}, workers), conns: map[net.Conn]time.Time{}}
			near, far := net.Pipe()
			defer near.Close()
			go server.serve(far)
			client := &dns.Conn{Conn: near}
			send := func(name string) {
				if err := client.WriteMsg(question(name, "A")); err != nil {
					t.Error(err)
				}
			}
			send("slow.service.consul")
			send("fast.node.consul")
			if reply, err := client.ReadMsg(); err != nil || reply.Question[0].Name != "fast.node.consul." {
				t.Errorf("first reply: %v, %v", reply, err)
			}
			synctest.Wait()
			go func() {
				for range slow - 1 {
					send("slow.service.consul")
				}
			}()
			synctest.Wait()
			if got := blocked.Load(); got != want {
				t.Errorf("%d workers: %d concurrent queries, want %d", workers, got, want)
			}
			close(release)
			for range slow {
				if _, err := client.ReadMsg(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// A stopping server still answers queries that arrive on accepted TCP connections within a grace
// period.
func TestStopReadsQueriesOnTheirWay(t *testing.T) {
	for _, c := range []struct {
		name     string
		used     bool
		sends    time.Duration // after the stop
		answered bool
	}{
		{"a first query", false, firstQueryGrace / 2, true},
		{"a first query that is too late", false, firstQueryGrace + time.Millisecond, false},
		{"a further query", true, nextQueryGrace / 2, true},
		{"a further query that is too late", true, nextQueryGrace + time.Millisecond, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			listener := make(pipes)
			server := &streamServer{server: newServer(t, vectorLookup()), listener: listener, readCtx: ctx, queryCtx: t.Context(),
				slots: make(chan struct{}, 2), workers: make(chan struct{}, 1), conns: map[net.Conn]time.Time{}}
			go server.run()
			near, far := net.Pipe()
			defer near.Close()
			listener <- far
			client := &dns.Conn{Conn: near}
			exchange := func() bool {
				_ = client.WriteMsg(question("web.service.consul", "A"))
				_, err := client.ReadMsg()
				return err == nil
			}
			if c.used && !exchange() {
				t.Fatal("no reply before the stop")
			}
			synctest.Wait()
			cancel()
			server.stop()
			close(listener)
			time.Sleep(c.sends)
			if got := exchange(); got != c.answered {
				t.Errorf("%s: answered: %t", c.name, got)
			}
		})
	}
}

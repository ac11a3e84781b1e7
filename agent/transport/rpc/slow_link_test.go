package rpc

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

var smallServer = memory.Limit{Bytes: 256 << 20}

// farLink runs a test in virtual time, with a client "b" and a server "a" at the given distance.
func farLink(t *testing.T, roundTrip time.Duration, h handler, test func(*testing.T, *Client, *memnet.Network)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(1, roundTrip/2)
		server, agent := network.Host("a", netip.MustParseAddr("127.0.0.1")), network.Host("b", netip.MustParseAddr("127.0.0.2"))
		n := start(t, h, func(mc *MuxConfig, sc *ServerConfig) {
			mc.Listener.Close()
			mc.Listener, _ = server.Listen(0)
			sc.Memory = &memory.Detector{Configured: smallServer.Bytes}
		})
		test(t, client(t, n, func(cfg *ClientConfig) { cfg.Net = agent.DialTCP }), network)
	})
}

// expiring refuses the writes that have expired, as a leader does.
var expiring = handler{apply: func(_ context.Context, r *ApplyRequest) ([]byte, error) {
	if r.Attempt.Expired() {
		return nil, mvcc.ErrExpired
	}
	return nil, nil
}}

// together runs count calls at once, and returns how long they have taken.
func together(t *testing.T, count int, call func() error) time.Duration {
	began := time.Now()
	var all sync.WaitGroup
	for range count {
		all.Go(func() {
			if err := call(); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	return time.Since(began)
}

func TestConcurrentWritesOnASlowLink(t *testing.T) {
	const count, size = 40, 500_000
	for name, inherited := range map[string]bool{"of this agent": false, "forwarded, without a window": true} {
		t.Run(name, func(t *testing.T) {
			farLink(t, time.Millisecond, expiring, func(t *testing.T, c *Client, network *memnet.Network) {
				network.Throttle("a", 512<<10)
				together(t, count, func() error {
					r := &ApplyRequest{Command: make([]byte, size)}
					if inherited {
						r.Attempt.Expiry = attempt.Now().Add(time.Minute)
					}
					_, err := c.Apply(t.Context(), "a", r)
					return err
				})
				if got := network.Received("a"); got > count*size*13/10 {
					t.Errorf("the link has carried %d bytes for %d", got, count*size)
				}
			})
		})
	}
}

// A stream carries one message per round trip, so a distant server needs many streams.
func TestWindowGrowsForADistantServer(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	farLink(t, roundTrip, expiring, func(t *testing.T, c *Client, _ *memnet.Network) {
		write := func() error {
			_, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: make([]byte, 500_000)})
			return err
		}
		alone := together(t, 1, write)
		together(t, 16, write)
		if took := together(t, 16, write); took > 2*alone {
			t.Errorf("16 writes take %v, and one %v", took, alone)
		}
	})
}

// Large writes wait for memory. They delay neither small writes, nor those at another step of a route.
func TestWritesCountAgainstTheBudget(t *testing.T) {
	size := int(smallServer.InFlight()) / intakeShare / memory.RequestCopies / 2
	var running atomic.Int64
	slow := handler{apply: func(_ context.Context, r *ApplyRequest) ([]byte, error) {
		if len(r.Command) == size {
			defer running.Add(-1)
			if running.Add(1) > 2 {
				t.Error("more writes run at once than the budget allows")
			}
			time.Sleep(time.Second)
		}
		return nil, nil
	}}
	farLink(t, time.Millisecond, slow, func(t *testing.T, c *Client, _ *memnet.Network) {
		write := func(r ApplyRequest) func() error {
			return func() error {
				r := r
				r.Attempt.Expiry = attempt.Now().Add(time.Minute) // bypasses the window
				_, err := c.Apply(t.Context(), "a", &r)
				return err
			}
		}
		done := make(chan time.Duration)
		go func() { done <- together(t, 20, write(ApplyRequest{Command: make([]byte, size)})) }()
		time.Sleep(1500 * time.Millisecond)
		split := make([]byte, 2*MaxMessageBytes)
		for name, r := range map[string]ApplyRequest{
			"small": {Command: make([]byte, MaxMessageBytes/2)}, "forwarded": {Command: split, Forwarded: true}, "outbound": {Command: split, Datacenter: "dc2"},
		} {
			if took := together(t, 1, write(r)); took > 100*time.Millisecond {
				t.Errorf("a %s write has waited %v", name, took)
			}
		}
		if took := <-done; took > 11*time.Second {
			t.Errorf("the writes took %v", took)
		}
	})
}

// A shared write carries those of many clients, who may have given up after a wait in the window.
func TestSharedWriteBypassesTheWindow(t *testing.T) {
	slow := handler{apply: func(_ context.Context, r *ApplyRequest) ([]byte, error) {
		if len(r.Command) == ConnWindowBytes {
			time.Sleep(time.Minute)
		}
		return nil, nil
	}}
	farLink(t, time.Millisecond, slow, func(t *testing.T, c *Client, _ *memnet.Network) {
		done := make(chan error)
		go func() {
			_, err := c.Apply(t.Context(), "a", &ApplyRequest{Command: make([]byte, ConnWindowBytes)})
			done <- err
		}()
		time.Sleep(time.Second)
		for name, r := range map[string]ApplyRequest{"shared": {Attempt: attempt.Attempt{Kind: attempt.Shared}}, "remote": {Datacenter: "dc2"}} {
			r.Command = make([]byte, 2*MaxMessageBytes)
			if took := together(t, 1, func() error { _, err := c.Apply(t.Context(), "a", &r); return err }); took > time.Second {
				t.Errorf("a %s write has waited %v", name, took)
			}
		}
		<-done
	})
}

// An idle timer waits for other responses on a slow link, but not for those on a fast one.
func TestIdleTimerOnASharedConnection(t *testing.T) {
	const timeout = 2 * time.Second
	reads := handler{query: func(ctx context.Context, r *QueryRequest, send func(Reply) error) error {
		if len(r.Query) > 0 {
			<-ctx.Done()
			return ctx.Err()
		}
		return send(Reply{Body: make([]byte, 30_000)})
	}}
	farLink(t, 10*time.Millisecond, reads, func(t *testing.T, c *Client, network *memnet.Network) {
		read := func(query string) error {
			ctx, idle := NewIdleTimer(t.Context(), timeout)
			return idle.Stop(c.Query(ctx, "a", &QueryRequest{Query: []byte(query), Progress: idle.Restart}, func(Reply) error { return nil }))
		}
		hung := make(chan error, 1)
		go func() { hung <- read("hang") }()
		for began := time.Now(); len(hung) == 0; {
			if err := read(""); err != nil || time.Since(began) > timeout+congestedPing {
				t.Fatalf("the hung call still runs after %v: %v", time.Since(began), err)
			}
		}
		if err := <-hung; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the hung call: %v", err)
		}
		network.Throttle("b", 125_000)
		if took := together(t, 24, func() error { return read("") }); took < 2*timeout {
			t.Errorf("the link is too fast for this test: %v", took)
		}
	})
}

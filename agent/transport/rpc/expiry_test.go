package rpc

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/internal/attempt"
	"github.com/muster-sd/muster/internal/mvcc"
)

// withLink runs a test in virtual time, with a connected client "b" and server "a". apply receives
// commands and queries.
func withLink(t *testing.T, apply func(*attempt.Attempt) error, test func(*testing.T, *Client, *memnet.Network)) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(1, time.Millisecond)
		server, agent := network.Host("a", netip.MustParseAddr("127.0.0.1")), network.Host("b", netip.MustParseAddr("127.0.0.2"))
		n := start(t, handler{
			apply: func(_ context.Context, r *ApplyRequest) ([]byte, error) { return nil, apply(&r.Attempt) },
			query: func(_ context.Context, r *QueryRequest, _ func(Reply) error) error { return apply(&r.Attempt) },
		}, func(mc *MuxConfig, _ *ServerConfig) {
			mc.Listener.Close()
			mc.Listener, _ = server.Listen(0)
		})
		c := client(t, n, func(cfg *ClientConfig) { cfg.Net = agent.DialTCP })
		if _, err := connection(t, c).sampleClock(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		test(t, c, network)
	})
}

func connection(t *testing.T, c *Client) *clientConn {
	conn, err := c.acquire(t.Context(), "a", false, maxConnCalls)
	if err != nil {
		t.Fatal(err)
	}
	c.release(conn, false)
	return conn
}

func TestUnknownOutcomeIsReportedAfterTheExpiry(t *testing.T) {
	for kind, renewal := range map[attempt.Kind]bool{attempt.Ordinary: false, attempt.Renewal: true} {
		var received chan *attempt.Attempt
		withLink(t, func(a *attempt.Attempt) error { received <- a; return nil }, func(t *testing.T, c *Client, network *memnet.Network) {
			received = make(chan *attempt.Attempt, 1)
			network.Cut("a", "b")
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(10*time.Millisecond, cancel)
			_, err := c.Apply(ctx, "a", &ApplyRequest{Attempt: attempt.Attempt{Kind: kind}})
			if expired := (<-received).Expired(); !outcomeUnknown(err) || expired == renewal {
				t.Errorf("renewal: %t: got %v, and expired is %t", renewal, err, expired)
			}
			network.Heal()
		})
	}
}

// A server that relays a write does not wait for its expiry, so its timeout can arrive while the write is still on its way.
func TestRelayedTimeoutIsReportedAfterTheExpiry(t *testing.T) {
	for code, wantExpired := range map[mvcc.Code]bool{mvcc.Timeout: true, mvcc.NoLeader: false} {
		var relayed *attempt.Attempt
		withLink(t, func(a *attempt.Attempt) error {
			relayed = a
			return &mvcc.Error{Code: code, Text: "the leader is unreachable"}
		}, func(t *testing.T, c *Client, _ *memnet.Network) {
			_, err := c.Apply(t.Context(), "a", &ApplyRequest{Attempt: attempt.First(attempt.Ordinary)})
			if mvcc.CodeOf(err) != code || relayed.Expired() != wantExpired {
				t.Errorf("code %d: got %v, and expired is %t", code, err, relayed.Expired())
			}
		})
	}
}

func TestExpiredWriteGetsMoreTime(t *testing.T) {
	for delay, want := range map[time.Duration]mvcc.Code{1500 * time.Millisecond: 0, 20 * time.Second: 0, maxWriteLifetime: mvcc.RetryLater} {
		withLink(t, func(a *attempt.Attempt) error {
			if time.Sleep(delay); a.Expired() {
				return mvcc.ErrExpired
			}
			return nil
		}, func(t *testing.T, c *Client, _ *memnet.Network) {
			if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); mvcc.CodeOf(err) != want {
				t.Errorf("with a leader that takes %v: got %v, want code %d", delay, err, want)
			}
			if _, err := c.Apply(t.Context(), "a", &ApplyRequest{Attempt: attempt.Attempt{Kind: attempt.Shared}}); mvcc.CodeOf(err) != mvcc.Expired {
				t.Errorf("a shared write got %v, want it to stay expired", err)
			}
		})
	}
}

func TestWriteThatOutlastsItsClientsIsNotAdmitted(t *testing.T) {
	for name, shared := range map[string]bool{"shared": true, "detached": false} {
		admitted := false
		withLink(t, func(a *attempt.Attempt) error { admitted = !a.Expired(); return nil }, func(t *testing.T, c *Client, network *memnet.Network) {
			time.Sleep(2 * maxSampleAge)
			network.Cut("b", "a")
			time.AfterFunc(writeLifetime*3/2, network.Heal)
			ctx, cancel := context.WithTimeout(t.Context(), writeLifetime/2)
			defer cancel()
			var r ApplyRequest
			if shared {
				ctx, r.Attempt.Kind = t.Context(), attempt.Shared
			}
			if _, err := c.Apply(attempt.Detach(ctx), "a", &r); err == nil || admitted {
				t.Errorf("%s: got %v, and admitted is %t", name, err, admitted)
			}
		})
	}
}

func TestLateCallWithSideEffectsIsRefused(t *testing.T) {
	served := false
	withLink(t, func(*attempt.Attempt) error { served = true; return nil }, func(t *testing.T, c *Client, network *memnet.Network) {
		network.CutFor("b", "a", 2*time.Second)
		r := &QueryRequest{Expires: true, Attempt: attempt.Attempt{Expiry: attempt.Now().Add(time.Second)}}
		if err := c.Query(t.Context(), "a", r, nil); mvcc.CodeOf(err) != mvcc.Expired || served {
			t.Errorf("got %v, and served is %t", err, served)
		}
	})
}

func TestFailedPingLeavesWriteUnsent(t *testing.T) {
	withLink(t, nil, func(t *testing.T, c *Client, network *memnet.Network) {
		time.Sleep(2 * maxSampleAge)
		network.Cut("a", "b")
		if _, err := c.Apply(t.Context(), "a", &ApplyRequest{}); !Unsent(err) || Lost(err) {
			t.Errorf("got %v, want an unsent call", err)
		}
		network.Heal()
	})
}

func TestConvertedTimeAllowsForDrift(t *testing.T) {
	sample := clockSample{received: time.Now()}
	for _, d := range []time.Duration{-5 * time.Second, 2 * time.Second} {
		for _, percent := range []int64{90, 110} {
			if got, shown := sample.convert(sample.received.Add(d)).uptime, int64(d)*percent/100; got > shown {
				t.Errorf("after %v, a clock at %d%% shows %d, which is before %d", d, percent, shown, got)
			}
		}
	}
}

package rpc

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestRedialRateFallsWithClusterSize(t *testing.T) {
	for _, c := range []struct{ agents, least, most int }{{10, 100, 130}, {1000, 28, 65}, {10_000, 4, 8}} {
		synctest.Test(t, func(t *testing.T) {
			dials := 0
			calls := client(t, nil, func(cfg *ClientConfig) {
				cfg.Members = members{size: c.agents}
				cfg.Servers = resolver(func(string) (string, error) { dials++; return "", errors.New("down") })
			})
			for range 600 {
				_, _ = calls.Apply(t.Context(), "a", &ApplyRequest{})
				time.Sleep(100 * time.Millisecond)
			}
			if dials < c.least || dials > c.most {
				t.Errorf("%+v: %d dials in a minute", c, dials)
			}
		})
	}
}

func TestDialTimeoutGrowsWithClusterSize(t *testing.T) {
	for agents, want := range map[int]time.Duration{1000: 3 * time.Second, 4000: 9 * time.Second, 50_000: 18 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			calls := client(t, nil, func(cfg *ClientConfig) {
				cfg.Members = members{size: agents}
				cfg.Servers = resolver(func(id string) (string, error) { return id, nil })
				cfg.Net = func(ctx context.Context, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }
			})
			began := time.Now()
			if _, err := calls.Apply(t.Context(), "a", &ApplyRequest{}); !Unsent(err) || time.Since(began) != want {
				t.Errorf("%d agents: %v after %s, want %s", agents, err, time.Since(began), want)
			}
		})
	}
}

func TestServersConnectWhileHandshakesAreFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server atomic.Bool
		listener := newPipeListener()
		m := newMux(MuxConfig{Listener: listener, ID: "a", Members: members{server: server.Load}})
		go func() { _ = m.Run(t.Context()) }()
		for range MaxHandshakes {
			listener.dial()
		}
		synctest.Wait()
		server.Store(true)
		if err := exchangeHello(listener.dial(), hello{protocol: ProtocolRaft, form: FormatPlain, target: "a"}); err != nil {
			t.Error(err)
		}
	})
}

func TestLimitsGrowWithClusterSize(t *testing.T) {
	large := members{size: 10_000}
	n := start(t, echoing, func(m *MuxConfig, s *ServerConfig) { m.Conns, m.Members, s.Members = 1, large, large })
	n.server.calls.Add(MaxCalls)
	defer n.server.calls.Add(-MaxCalls)
	for range 2 {
		if _, err := client(t, n, nil).Apply(t.Context(), "a", &ApplyRequest{}); err != nil {
			t.Error(err)
		}
	}
}

func TestLargeClusterPacesConnections(t *testing.T) {
	n := start(t, echoing, func(m *MuxConfig, _ *ServerConfig) { m.Members = members{size: 10_000} })
	n.mux.connects.SetBurst(1)
	n.mux.connects.SetLimit(1e-9)
	for _, refused := range []bool{false, true} {
		if _, err := client(t, n, nil).Apply(t.Context(), "a", &ApplyRequest{}); Unsent(err) != refused {
			t.Errorf("got %v, want refused = %t", err, refused)
		}
	}
}

func TestBusyServerPausesAllDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		calls := client(t, nil, func(cfg *ClientConfig) {
			cfg.Members = members{size: 10_000}
			cfg.Servers = resolver(func(string) (string, error) { dials++; return "", &HandshakeError{Status: StatusBusy} })
		})
		const servers = "abcdefghijklmnopqrstuvwxyz"
		for _, id := range servers {
			if _, err := calls.Apply(t.Context(), string(id), &ApplyRequest{}); !Unsent(err) {
				t.Error(err)
			}
		}
		if dials == len(servers) {
			t.Error("every server was dialed")
		}
	})
}

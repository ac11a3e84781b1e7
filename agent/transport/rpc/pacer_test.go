package rpc

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"
)

func TestPacerReleasesBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runnable, passed atomic.Int64
		p := newPacer()
		p.cpus, p.runnable = 1, func() int { return int(runnable.Load()) }
		runnable.Store(1000)
		const callers = 2 * paceBacklog
		for range callers {
			go func() {
				p.wait()
				passed.Add(1)
			}()
		}
		for _, step := range []struct {
			name             string
			after            time.Duration
			runnable, passed int64
		}{
			{"busy", maxPaceDelay / 2, 1000, paceBatch - 1},
			{"busy for too long", maxPaceDelay, 1000, 2*paceBatch - 1},
			{"idle", pacePoll, 0, callers},
		} {
			runnable.Store(step.runnable)
			time.Sleep(step.after)
			synctest.Wait()
			if passed.Load() != step.passed || p.backlogged() != (step.passed < callers) {
				t.Errorf("%s: %d callers passed, want %d; backlogged = %t", step.name, passed.Load(), step.passed, p.backlogged())
			}
		}
	})
}

func TestOnlyClientAgentsOfLargeClustersYield(t *testing.T) {
	for _, c := range []struct {
		agents        int
		server, paced bool
	}{{largeCluster, false, false}, {10_000, true, false}, {10_000, false, true}} {
		n := start(t, echoing, func(m *MuxConfig, _ *ServerConfig) {
			m.Members = members{c.agents, func() bool { return c.server }}
		})
		var batches atomic.Int64
		p := n.mux.pacer
		p.turn <- struct{}{}
		runnable := p.runnable
		p.runnable = func() int { batches.Add(1); return runnable() }
		<-p.turn

		calls := client(t, n, nil)
		apply := func(calls *Client) error {
			_, err := calls.Apply(t.Context(), "a", &ApplyRequest{})
			return err
		}
		for range paceBatch * p.cpus {
			if err := apply(calls); err != nil {
				t.Fatal(err)
			}
		}
		if batches.Load() > 0 != c.paced {
			t.Errorf("%+v: the pacer counted %d batches", c, batches.Load())
		}

		p.waiting.Add(int64(paceBacklog*p.cpus + 1))
		if err := apply(client(t, n, nil)); Unsent(err) != c.paced {
			t.Errorf("%+v: a new connection during a backlog: %v", c, err)
		}
		if err := apply(calls); err != nil {
			t.Errorf("%+v: an open connection during a backlog: %v", c, err)
		}
	}
}

func TestYield(t *testing.T) {
	Yield(t.Context()) // outside a call
	yields := 0
	conn := &serverConn{acceptedConn: &acceptedConn{yield: func() { yields++ }}}
	if Yield(peer.NewContext(t.Context(), &peer.Peer{Addr: connAddr{conn: conn}})); yields != 1 {
		t.Errorf("the connection yielded %d times, want once", yields)
	}
}

// BenchmarkPacer compares the peak throughput in a small and a large cluster. The clients
// share the server's run queues, so they also count as other load.
func BenchmarkPacer(b *testing.B) {
	for _, c := range []struct{ clients, agents int }{{64, largeCluster}, {64, 10_000}, {400, largeCluster}, {400, 10_000}} {
		b.Run(fmt.Sprintf("clients=%d/agents=%d", c.clients, c.agents), func(b *testing.B) {
			n := start(b, echoing, func(m *MuxConfig, _ *ServerConfig) { m.Members, m.ConnsPerClient = members{size: c.agents}, c.clients })
			var clients sync.WaitGroup
			var left atomic.Int64
			left.Store(int64(b.N))
			connected := make(chan struct{})
			for range c.clients {
				calls := client(b, n, nil)
				apply := func() {
					if _, err := calls.Apply(b.Context(), "a", &ApplyRequest{}); err != nil {
						b.Error(err)
					}
				}
				apply()
				clients.Go(func() {
					for <-connected; left.Add(-1) >= 0; {
						apply()
					}
				})
			}
			b.ResetTimer()
			close(connected)
			clients.Wait()
		})
	}
}

package consensus

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
)

// distant starts three nodes with a round trip between them. faults returns the hooks of a node.
func distant(t *testing.T, roundTrip time.Duration, faults func(id string) Faults) *members {
	m := &members{t: t, net: memnet.New(1, roundTrip/2)}
	for _, id := range three {
		one := &member{machine: new(counter), disk: new(disk)}
		one.cfg = alone("", one.machine)
		one.cfg.ID, one.cfg.Faults = id, faults(id)
		m.start(one)
		m.all = append(m.all, one)
	}
	m.bootstrap(three)
	return m
}

// syncTimes holds the time that each of three nodes takes for an append to its log.
type syncTimes map[string]*atomic.Int64

func newSyncTimes() syncTimes {
	times := syncTimes{}
	for _, id := range three {
		times[id] = new(atomic.Int64)
	}
	return times
}

func (s syncTimes) faults(id string) Faults {
	return Faults{Log: func() error { time.Sleep(time.Duration(s[id].Load())); return nil }}
}

func (s syncTimes) set(d time.Duration) {
	for _, one := range s {
		one.Store(int64(d))
	}
}

// meanLatency returns the mean time of a write, for writers that each wait for their previous write.
func meanLatency(t *testing.T, n *Node, writers int, spread time.Duration) time.Duration {
	const writes = 20
	var sum atomic.Int64
	var all sync.WaitGroup
	for writer := range writers {
		all.Go(func() {
			random := rand.New(rand.NewPCG(uint64(writer), 1))
			time.Sleep(time.Duration(random.Int64N(int64(spread))))
			for range writes {
				time.Sleep(time.Duration(random.Int64N(int64(200 * time.Microsecond))))
				began := time.Now()
				if _, err := n.Apply(context.Background(), number(1), ApplyOptions{}); err != nil {
					t.Error(err)
				}
				sum.Add(int64(time.Since(began)))
			}
		})
	}
	all.Wait()
	return time.Duration(sum.Load()) / time.Duration(writers*writes)
}

// Concurrent writers neither take turns, nor queue up behind a follower's syncs. The times are virtual.
func TestLatency(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct{ roundTrip, leaderSync, followerSync time.Duration }{
		{ms / 5, ms / 2, ms / 2}, {ms, ms / 2, ms / 2}, {10 * ms, ms / 2, ms / 2}, {100 * ms, ms / 2, ms / 2}, {ms, 5 * ms, 5 * ms}, {ms, ms / 2, 40 * ms}, {ms, 40 * ms, ms / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			times := newSyncTimes()
			m := distant(t, c.roundTrip, times.faults)
			defer m.stop()
			leader := m.pipelined()
			times.set(c.followerSync)
			times[leader.cfg.ID].Store(int64(c.leaderSync))
			time.Sleep(time.Second)
			apply(t, leader.Node, 20)
			sync := max(c.leaderSync, c.followerSync)
			for writers, limit := range map[int]time.Duration{
				1:  c.roundTrip + sync,
				2:  c.roundTrip + 2*sync,
				16: c.roundTrip + min(c.roundTrip, maxRoundWait) + 3*sync,
				64: c.roundTrip + min(c.roundTrip, maxRoundWait) + 3*sync,
			} {
				if got := meanLatency(t, leader.Node, writers, c.roundTrip+sync); got > limit*21/20 {
					t.Errorf("%+v: %d writers wait for %v, want at most %v", c, writers, got, limit)
				}
			}
		})
	}
}

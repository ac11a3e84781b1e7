package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/rpc"
)

// lagInterval is the time between two checks of whether this server still follows the leader.
const lagInterval = 250 * time.Millisecond

// lagMonitor keeps blocking queries from waiting on a server that will not learn of a change.
type lagMonitor struct {
	// interrupt ends when the queries that wait now should return. It is nil before [Store.WatchLag].
	interrupt atomic.Pointer[context.Context]
	// impairedAt is when this follower stopped storing entries, or nil.
	impairedAt atomic.Pointer[time.Time]
}

// lag returns for how long this server may have missed changes.
func (s *Store) lag() time.Duration {
	if at := s.lagging.impairedAt.Load(); at != nil {
		return max(s.Node.LastContact(), time.Since(*at))
	}
	return s.Node.LastContact()
}

// WatchLag ends the wait of all blocking queries once per [rpc.MaxLag], times factor, while this
// server lags by more than that. Their callers can then move to another server.
func (s *Store) WatchLag(ctx context.Context, factor func() int) error {
	tick := time.NewTicker(lagInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		waiting, interrupt := context.WithCancel(context.Background())
		s.lagging.interrupt.Store(&waiting)
		for began := time.Now(); min(s.lag(), time.Since(began)) <= rpc.MaxLag*time.Duration(factor()); {
			select {
			case <-ctx.Done():
				interrupt()
				return nil
			case now := <-tick.C:
				s.noteImpairment(now)
			}
		}
		interrupt()
	}
	return nil
}

func (s *Store) noteImpairment(now time.Time) {
	if s.Node.Fault() == nil || s.Node.Leading() {
		s.lagging.impairedAt.Store(nil)
	} else {
		s.lagging.impairedAt.CompareAndSwap(nil, &now)
	}
}

// expireOnLag makes a timer fire when [Store.WatchLag] interrupts the queries.
func (s *Store) expireOnLag(timer *time.Timer) (stop func() bool) {
	waiting := s.lagging.interrupt.Load()
	if waiting == nil {
		return func() bool { return true }
	}
	return context.AfterFunc(*waiting, func() { timer.Reset(0) })
}

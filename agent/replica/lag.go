package replica

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// lagMonitor tracks how far this server's state lags behind the committed log.
type lagMonitor struct {
	// started and current together record how recent this server's state is known to be. current is
	// an offset from started, in nanoseconds. This server has applied every entry that was
	// committed before the time started + current.
	started time.Time
	current atomic.Int64
	// overdue is set while this server is the leader, but takes longer than lagInterval to apply
	// committed entries.
	overdue atomic.Bool
	// strikes counts the consecutive checks at which this follower lagged despite contact with a leader.
	strikes atomic.Int64
	// interrupt holds a context that is canceled when the blocking queries that are waiting now
	// must return because of lag. It is nil until [Store.WatchLag] runs.
	interrupt atomic.Pointer[context.Context]
}

// confirm records that this server has applied every entry that was committed before the time at.
func (m *lagMonitor) confirm(at time.Time) {
	for next := int64(at.Sub(m.started)); ; {
		if old := m.current.Load(); old >= next || m.current.CompareAndSwap(old, next) {
			return
		}
	}
}

// age returns how long ago the state was last confirmed to be up to date.
func (m *lagMonitor) age() time.Duration {
	current := time.Duration(m.current.Load())
	return time.Since(m.started) - current
}

// Lag returns how stale this server's state may be: the server has applied every entry that was
// committed longer ago than the result. It is zero on a healthy leader. If [Store.WatchLag] is not
// running, Lag returns only the time since the last contact with a leader.
func (s *Store) Lag() time.Duration {
	m, contact := &s.lagging, s.Node.LastContact()
	if m.interrupt.Load() == nil || (!m.overdue.Load() && s.Node.Leading()) {
		return contact
	}
	return max(contact, m.age())
}

// Behind returns an error while this follower lags by more than [rpc.MaxLag] although it is in
// contact with a leader. Another server would then serve its clients better. A lag that is due to
// an election does not count.
func (s *Store) Behind() error {
	if s.lagging.strikes.Load() < behindChecks || !s.caughtUp.Load() {
		return nil
	}
	return &mvcc.Error{Code: mvcc.NotReady, Text: "the server hears from the leader, but does not keep up with its log"}
}

// WatchLag measures [Store.Lag] until ctx is done. The lag limit is [rpc.MaxLag] multiplied by
// factor(). While this server's lag exceeds the limit, WatchLag makes all blocking queries return,
// and does so again at intervals of the limit. Their callers can then move to another server.
func (s *Store) WatchLag(ctx context.Context, factor func() int) error {
	var measuring sync.WaitGroup
	defer measuring.Wait()
	measuring.Go(func() { s.measureLag(ctx) })
	limit := func() time.Duration { return rpc.MaxLag * time.Duration(factor()) }
	tick := time.NewTicker(lagInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		waiting, interrupt := context.WithCancel(context.Background())
		s.lagging.interrupt.Store(&waiting)
		for began := time.Now(); min(s.Lag(), time.Since(began)) <= limit(); {
			select {
			case <-ctx.Done():
				interrupt()
				return nil
			case <-tick.C:
				s.checkBehind(limit())
			}
		}
		interrupt()
	}
	return nil
}

// checkBehind updates the number of consecutive checks at which this follower lagged by more than
// limit despite contact with a leader. [Store.Behind] counts checks rather than elapsed time, so
// that a process that was paused has time to catch up.
func (s *Store) checkBehind(limit time.Duration) {
	if id, known := s.Node.Leader(); known && id != s.ID && s.Node.LastContact() < rpc.MaxLag && s.Lag() > limit {
		s.lagging.strikes.Add(1)
	} else {
		s.lagging.strikes.Store(0)
	}
}

// commitSample records the leader's commit index at a point in time: no entry after index was
// committed before at.
type commitSample struct {
	at    time.Time
	index uint64
}

// measureLag samples the leader's commit index every lagInterval. Once this server has applied a
// sample's index, its state is known to be up to date as of that sample's time. Samples that are
// not applied yet are kept, because a busy follower may never reach the latest one.
//
// The commit index in Raft's own requests cannot be used for this, because the follower does not
// know how long such a request was in transit.
func (s *Store) measureLag(ctx context.Context) {
	var pending []commitSample
	for m := &s.lagging; ctx.Err() == nil; {
		round, cancel := context.WithTimeout(ctx, lagInterval)
		leading, late := s.Node.Leading(), false
		if sample, err := s.sampleCommit(ctx, leading); err == nil {
			pending = append(pending[:min(len(pending), maxCommitSamples-1)], sample)
			late = s.Node.WaitApplied(round, sample.index) != nil
		}
		applied := s.Node.Applied()
		for i, sample := range slices.Backward(pending) {
			if sample.index <= applied {
				m.confirm(sample.at)
				pending = slices.Delete(pending, 0, i+1)
				break
			}
		}
		m.overdue.Store(leading && late)
		<-round.Done()
		cancel()
	}
}

// sampleCommit returns the leader's current commit index. A follower sends a request of its own,
// and does not use the one that concurrent reads share, because those reads would have to wait for
// it.
func (s *Store) sampleCommit(ctx context.Context, leading bool) (sample commitSample, err error) {
	sample.at = time.Now()
	if leading {
		sample.index, err = s.Node.ReadIndex(canceledContext, false)
	} else {
		sample.index, err = s.fetchCommitIndex(ctx, false)
	}
	return sample, err
}

// expireOnLag makes timer fire early if [Store.WatchLag] interrupts the blocking queries. Calling
// stop cancels that.
func (s *Store) expireOnLag(timer *time.Timer) (stop func() bool) {
	waiting := s.lagging.interrupt.Load()
	if waiting == nil {
		return func() bool { return true }
	}
	return context.AfterFunc(*waiting, func() { timer.Reset(0) })
}

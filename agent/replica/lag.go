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

// lagMonitor tracks how old this server's state is.
type lagMonitor struct {
	// The state has every entry that was committed up to current nanoseconds after started.
	started time.Time
	current atomic.Int64
	// overdue is set while this server leads, but takes longer than lagInterval to apply its commits.
	overdue atomic.Bool
	// strikes counts the consecutive checks at which this follower lagged despite contact with a leader.
	strikes atomic.Int64
	// interrupt ends when the queries that wait now should return. It is nil before [Store.WatchLag].
	interrupt atomic.Pointer[context.Context]
}

// confirm records that the state has every entry that was committed before a time.
func (m *lagMonitor) confirm(at time.Time) {
	for next := int64(at.Sub(m.started)); ; {
		if old := m.current.Load(); old >= next || m.current.CompareAndSwap(old, next) {
			return
		}
	}
}

// age returns the time since the latest confirmation.
func (m *lagMonitor) age() time.Duration {
	current := time.Duration(m.current.Load())
	return time.Since(m.started) - current
}

// Lag returns for how long this server may have missed changes: it has applied every entry that was
// committed earlier. It is zero on a healthy leader. Without [Store.WatchLag], it is only the time
// since the last contact with a leader.
func (s *Store) Lag() time.Duration {
	m, contact := &s.lagging, s.Node.LastContact()
	if m.interrupt.Load() == nil || (!m.overdue.Load() && s.Node.Leading()) {
		return contact
	}
	return max(contact, m.age())
}

// Behind returns an error while this follower lags by more than [rpc.MaxLag] although it hears from
// a leader, so that another server would serve its clients better. An election does not cause that.
func (s *Store) Behind() error {
	if s.lagging.strikes.Load() < behindChecks || !s.caughtUp.Load() {
		return nil
	}
	return &mvcc.Error{Code: mvcc.NotReady, Text: "the server hears from the leader, but does not keep up with its log"}
}

// WatchLag measures [Store.Lag]. It ends the wait of all blocking queries once per [rpc.MaxLag], times
// factor, while this server lags by more than that. Their callers can then move to another server.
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

// checkBehind counts checks rather than time, so that a paused process has time to catch up.
func (s *Store) checkBehind(limit time.Duration) {
	if id, known := s.Node.Leader(); known && id != s.ID && s.Node.LastContact() < rpc.MaxLag && s.Lag() > limit {
		s.lagging.strikes.Add(1)
	} else {
		s.lagging.strikes.Store(0)
	}
}

// commitSample says that no entry after index was committed before a time.
type commitSample struct {
	at    time.Time
	index uint64
}

// measureLag samples the leader's commit index, and confirms each sample once it is applied. It keeps
// the samples that are not, because a busy follower may never reach the latest one.
//
// The commit index in Raft's own requests would not do: nothing shows how long they were under way.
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

// sampleCommit does not share the request of concurrent reads, which would have to wait for it.
func (s *Store) sampleCommit(ctx context.Context, leading bool) (sample commitSample, err error) {
	sample.at = time.Now()
	if leading {
		sample.index, err = s.Node.ReadIndex(canceledContext, false)
	} else {
		sample.index, err = s.fetchCommitIndex(ctx, false)
	}
	return sample, err
}

// expireOnLag makes a timer fire when [Store.WatchLag] interrupts the queries.
func (s *Store) expireOnLag(timer *time.Timer) (stop func() bool) {
	waiting := s.lagging.interrupt.Load()
	if waiting == nil {
		return func() bool { return true }
	}
	return context.AfterFunc(*waiting, func() { timer.Reset(0) })
}

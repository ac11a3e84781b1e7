package replica

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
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
	// cutOff and detached are the results of [Store.CutOff] and [Store.Detached].
	cutOff, detached atomic.Bool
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

// CutOff reports whether this follower's calls to a leader have been failing for longer than the
// lag limit of [Store.WatchLag]. A follower that is merely slow to receive or apply the log is not
// cut off.
func (s *Store) CutOff() bool { return s.lagging.cutOff.Load() }

// Detached reports whether this server was cut off from a leader that another server could use, and
// has not caught up since. The caller should then send requests to another server.
//
// The result stays true during an election, and after the link to the leader has returned. Until
// this server has caught up, its state could list instances that have failed meanwhile.
func (s *Store) Detached() bool { return s.lagging.detached.Load() }

// watchDetached updates [Store.Detached] until ctx is done. Being cut off is not enough to detach
// this server. During an election, after the loss of the quorum, or while this server has no
// network, no other server can help, so requests that were sent there would only be delayed.
func (s *Store) watchDetached(ctx context.Context, limit func() time.Duration) {
	// A probe's result takes effect one interval later. If the probe has succeeded because an
	// election has just ended, this server reaches the new leader in that interval.
	for leaderElsewhere := false; backoff.Sleep(ctx, lagInterval); {
		switch {
		case s.Lag() <= limit():
			leaderElsewhere = false
			s.lagging.detached.Store(false)
		case !s.CutOff() || !s.caughtUp.Load():
			leaderElsewhere = false
		case leaderElsewhere:
			s.lagging.detached.Store(true)
		default:
			leaderElsewhere = s.Peers.FindsLeader(ctx)
		}
	}
}

// WatchLag measures [Store.Lag] until ctx is done. The lag limit is [rpc.MaxLag] multiplied by
// factor(). While this server's lag exceeds the limit, WatchLag makes all blocking queries return,
// and does so again at intervals of the limit. Their callers can then move to another server.
func (s *Store) WatchLag(ctx context.Context, factor func() int) error {
	var measuring sync.WaitGroup
	defer measuring.Wait()
	limit := func() time.Duration { return rpc.MaxLag * time.Duration(factor()) }
	measuring.Go(func() { s.measureLag(ctx, limit) })
	measuring.Go(func() { s.watchDetached(ctx, limit) })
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
//
// measureLag also updates [Store.CutOff], because the samples are calls to the leader.
func (s *Store) measureLag(ctx context.Context, limit func() time.Duration) {
	var pending []commitSample
	sampled := time.Now() // when a sample last succeeded
	for m := &s.lagging; ctx.Err() == nil; {
		round, cancel := context.WithTimeout(ctx, lagInterval)
		leading, late := s.Node.Leading(), false
		sample, err := s.sampleCommit(ctx, leading)
		m.cutOff.Store(err != nil && !leading && time.Since(sampled) > limit())
		if err == nil {
			sampled = time.Now()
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

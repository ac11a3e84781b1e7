package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// errLeaderFound aborts the building of the stored view, which is no longer needed once there is a
// leader. See [Store.ServeStored].

var errLeaderFound = errors.New("a leader has appeared")

// ServeStored lets a starting server serve stale discovery reads while it has no leader. Such a
// server cannot apply its log, because only a leader can tell it which entries are committed.
// ServeStored therefore builds the "stored view": a scratch copy of the state with the whole log
// applied. That view may contain entries that were never committed, so client agents cannot
// subscribe to its changes.
//
// It drops that view when a leader appears, and returns when the server has caught up or ctx is
// done.
func (s *Store) ServeStored(ctx context.Context) error {
	defer s.stored.Store(nil)
	for since, tried := time.Now(), false; !s.caughtUp.Load() && backoff.Sleep(ctx, storedInterval); {
		switch {
		case !s.awaitsFirstLeader(): // keep looping: this leader may fail again soon
			s.stored.Store(nil)
			since, tried = time.Now(), false
		case !tried && time.Since(since) >= storedDelay:
			tried = true
			if err := s.loadStored(ctx); err != nil && ctx.Err() == nil && s.awaitsFirstLeader() {
				s.Logger.Warn("no leader: cannot serve discovery from the data on disk", "error", err)
			}
		}
	}
	return nil
}

// awaitsFirstLeader reports whether this server has no leader, and has not caught up since it
// started.
func (s *Store) awaitsFirstLeader() bool {
	if s.caughtUp.Load() {
		return false
	}
	_, known := s.Node.Leader()
	return !known
}

// loadStored builds the stored view by replaying the log on disk into a scratch state machine. It
// gives up if a leader appears, or if the second copy of the state would exceed the memory limit.
func (s *Store) loadStored(ctx context.Context) error {
	scratch := state.NewMachine()
	scratch.Dir = s.Machine.Dir
	scratch.History().Limit(1)
	limit, _ := s.Memory.MemoryLimits()
	snapshot := s.Machine.View().Bytes()
	before := max(s.LiveHeap(), snapshot)
	proceed := func() error {
		if !s.awaitsFirstLeader() {
			return errLeaderFound
		}
		if need := before + max(snapshot, scratch.View().Bytes()); need > limit.Heap() {
			return fmt.Errorf("a second copy of the data needs a heap of at least %d bytes, and a memory limit of %d bytes (%s) allows %d",
				need, limit.Bytes, limit.Source, limit.Heap())
		}
		return ctx.Err()
	}
	if err := s.Node.ReplayAll(scratch, proceed); err != nil {
		return err
	}
	if found := scratch.Mismatch(); found != nil {
		return found
	}
	if view := scratch.View(); view.At > 0 { // a new server has no entries
		s.stored.Store(view)
		s.Logger.Warn("no leader: serving stale discovery reads from the data on disk", "index", view.Index, "age", s.ageOf(view).Round(time.Second))
	}
	return nil
}

// ageOf returns the staleness to report for the stored view, which is at least the time since the
// view's last entry. The view may have been current for longer, but the disk does not record that.
func (s *Store) ageOf(view *state.View) time.Duration {
	return max(s.Clock.Now().Sub(time.UnixMilli(view.At)), s.Lag())
}

// readStored serves a stale discovery read from the stored view while a starting server has no
// leader. If that view cannot serve the read, readStored waits for a leader.
//
// If it returns neither a value nor an error, the caller must serve the read from the replicated
// state, using *o, which readStored may have changed.
func (s *Store) readStored(ctx context.Context, o *mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if o.Mode != mvcc.Stale || !s.awaitsFirstLeader() || !servedFromDisk(q) || s.Trusted() != nil {
		return nil, mvcc.Meta{}, nil
	}
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	for s.stored.Load() == nil && s.awaitsFirstLeader() && backoff.Sleep(held, retryPause) {
	}
	value, meta := s.answerStored(*o, q)
	if value != nil && meta.Index <= o.Index {
		// This is a blocking query, and the data on disk has no newer result. Like any lagging
		// server, this one ends the wait early, so that the caller can move to another server.
		waiting, cancel := context.WithTimeout(ctx, min(o.Wait, rpc.MaxLag))
		defer cancel()
		_ = s.Node.WaitLeader(waiting)
		o.Index = 0 // the index may belong to an entry that a leader discards
		value, meta = s.answerStored(*o, q)
	}
	if value != nil {
		return value, meta, nil
	}
	err := s.WaitLeader(held)
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return nil, mvcc.Meta{}, err
}

// answerStored evaluates q in the stored view. It returns nil instead of a denial or an empty
// result, because the data on disk may simply be too old to have the token or the instances.
func (s *Store) answerStored(o mvcc.ReadOptions, q any) (any, mvcc.Meta) {
	view := s.stored.Load()
	if view == nil || !s.awaitsFirstLeader() {
		return nil, mvcc.Meta{}
	}
	age := s.ageOf(view)
	allowed, filter, err := s.authorize(view, o.Token, q)
	if err != nil || (o.MaxStale > 0 && age > o.MaxStale) {
		return nil, mvcc.Meta{}
	}
	a, err := view.Query(allowed, nil)
	if err != nil {
		return nil, mvcc.Meta{}
	}
	if filter != nil {
		filter.visibility = "" // bypass the cache, which is only for committed views
	}
	value, meta := s.respond(view, a, filter, mvcc.Meta{Mode: mvcc.Stale, LastContact: age, Cached: true})
	if !findsAny(value) {
		return nil, mvcc.Meta{}
	}
	// Caches identify a result by its index and its epoch. A random epoch keeps them from
	// mistaking this result, which may be uncommitted, for a committed one with the same index.
	meta.Epoch = rand.Uint64()
	return value, meta
}

// servedFromDisk reports whether the stored view may serve q. That is the case for discovery reads,
// and for the read of a token's own permissions, which a client agent needs in order to serve
// discovery.
func servedFromDisk(q any) bool {
	if grants, ok := q.(*acl.GrantsQuery); ok {
		return grants.Accessor == ""
	}
	return state.IsDiscovery(q)
}

// findsAny reports whether value, the result of a query that [servedFromDisk] accepts, is not
// empty. Unavailable instances do not count.
func findsAny(value any) bool {
	available := func(e health.Entry) bool {
		_, ok := e.Weight(false)
		return ok
	}
	switch v := value.(type) {
	case []health.Entry:
		return slices.ContainsFunc(v, available)
	case *prepared.Found:
		return v != nil && slices.ContainsFunc(v.Entries, available)
	case []*catalog.Instance:
		return len(v) > 0
	case catalog.ServiceTags:
		return len(v) > 0
	case *catalog.Node:
		return v != nil
	case *catalog.AddressOwner:
		return v != nil
	}
	return value != nil
}

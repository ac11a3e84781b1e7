package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// A starting server applies its log only when a leader tells it what is committed. Until then, it serves stale
// discovery reads from the stored view: a scratch copy of the state with the whole log applied.

var errLeaderFound = errors.New("a leader has appeared")

// ServeStored keeps the stored view while this server has no leader. It returns when the server has caught up,
// or ctx is done.
func (s *Store) ServeStored(ctx context.Context) error {
	defer s.stored.Store(nil)
	for since, tried := time.Now(), false; !s.caughtUp.Load() && backoff.Sleep(ctx, storedInterval); {
		switch {
		case !s.awaitsFirstLeader(): // that leader may fail before this server has caught up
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

// awaitsFirstLeader reports whether this server has neither caught up since its start nor a leader.
func (s *Store) awaitsFirstLeader() bool {
	if s.caughtUp.Load() {
		return false
	}
	_, known := s.Node.Leader()
	return !known
}

// loadStored builds the stored view. It gives up when a leader appears, or the memory limit has no room.
func (s *Store) loadStored(ctx context.Context) error {
	scratch := state.NewMachine()
	scratch.TempFile = s.Machine.TempFile
	scratch.History().Limit(1)
	limit, _ := s.Memory()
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

// ageOf returns the time since the last entry of the stored view. The disk does not show how long it stayed current.
func (s *Store) ageOf(view *state.View) time.Duration {
	return max(s.Now().Sub(time.UnixMilli(view.At)), s.Lag())
}

// readStored serves a read from the stored view. A read that the view cannot answer waits for a leader like any other.
// If it returns neither a value nor an error, the caller continues with the replicated state and o.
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
		// Like any lagging server, this one ends the wait early, so that the caller can move to another.
		waiting, cancel := context.WithTimeout(ctx, min(o.Wait, rpc.MaxLag))
		defer cancel()
		_ = s.Node.WaitLeader(waiting)
		o.Index = 0 // it may be that of an entry that the leader discards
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

// answerStored returns nil instead of a denial or an empty result, because the disk may lack the token or the instances.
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
	a, err := view.Answer(allowed, nil)
	if err != nil {
		return nil, mvcc.Meta{}
	}
	if filter != nil {
		filter.visibility = "" // the result cache is for committed views
	}
	value, meta := s.respond(view, a, filter, mvcc.Meta{Mode: mvcc.Stale, LastContact: age, Cached: true})
	if !findsAny(value) {
		return nil, mvcc.Meta{}
	}
	meta.Line = rand.Uint64() // no cache may take this for the committed result with the same index
	return value, meta
}

// servedFromDisk reports whether q is a discovery read, or reads the permissions that a client agent needs for one.
func servedFromDisk(q any) bool {
	switch q := q.(type) {
	case *health.ServiceQuery, *catalog.Instances, *catalog.Services, *catalog.NodeQuery, *catalog.AddressQuery, *prepared.Execute:
		return true
	case *acl.GrantsQuery:
		return q.Accessor == ""
	}
	return false
}

// findsAny reports whether the result of such a query is not empty. Unavailable instances do not count.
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

package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// Read evaluates a query in the consistency mode of o. If o has an index, it blocks until the
// result changes.
func (s *Store) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if err := s.admitQuery(ctx, o, q); err != nil {
		return nil, mvcc.Meta{}, err
	}
	if refusal := state.Prepare(q); refusal != nil {
		if refusal.Err != nil {
			return nil, mvcc.Meta{}, refusal.Err
		}
		return refusal.Txn, mvcc.Meta{}, nil
	}
	value, meta, err := s.read(ctx, o, q)
	if mvcc.CodeOf(err) == mvcc.Denied && s.awaitACL(ctx) {
		value, meta, err = s.read(ctx, o, q)
	}
	if mvcc.CodeOf(err) == mvcc.Denied {
		meta.Generation, meta.Lineage = s.Machine.Describe(s.Machine.View())
		_, meta.KnownLeader = s.Node.Leader()
		// The state records the token's deletion, so the denial is certainly a revocation. Omit
		// the generation, which identifies the servers' last loss of data. Client agents of every
		// release treat a denial without a generation as a revocation.
		if s.Machine.View().ACL.Deletion(acl.Secret(o.Token)) != nil {
			meta.Generation, meta.Lineage = mvcc.Generation{}, mvcc.Lineage{}
		}
	}
	if err != nil {
		return value, meta, err
	}
	if shared, ok := value.(*znode.Status); ok {
		status := *shared
		status.Quota = s.Quotas.ZooKeeper
		return &status, meta, nil
	}
	return s.failOver(ctx, o, q, value, meta)
}

// read is Read for a validated query that has passed the rate limit.
func (s *Store) read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if s.Secondary != nil {
		if value, meta, err := s.Secondary.Read(ctx, o, q); value != nil || err != nil {
			meta.Generation, meta.Lineage = s.Machine.Describe(s.Machine.View()) // report this datacenter's values, not the primary's
			return value, meta, err
		}
	}
	if o.AsOf.Asked() {
		return s.readPast(ctx, o, q)
	}
	if value, meta, err := s.readStored(ctx, &o, q); value != nil || err != nil {
		return value, meta, err
	}
	view, meta, err := s.View(ctx, o)
	if err != nil {
		return nil, meta, err
	}
	if o.Index > 0 {
		return s.wait(ctx, o, q, view, meta)
	}
	allowed, filter, err := s.authorize(view, o.Token, q)
	if err != nil {
		return nil, meta, err
	}
	a, err := s.Answer(view, allowed, nil)
	if err != nil {
		return nil, meta, err
	}
	value, meta := s.respond(view, a, filter, meta)
	return value, meta, nil
}

// wait implements blocking queries. It returns when the result's index exceeds the caller's,
// the caller's permissions change, the wait time elapses, or this server lags.
func (s *Store) wait(ctx context.Context, o mvcc.ReadOptions, q any, view *state.View, meta mvcc.Meta) (any, mvcc.Meta, error) {
	aclChanged, end := s.Enforcer.Follow(view, o.Token, q)
	defer end()
	timer, deadline := time.NewTimer(o.Wait), time.Now().Add(o.Wait)
	defer timer.Stop()
	defer s.expireOnLag(timer)()
	var (
		watch   = &mvcc.Watch{}
		expired = false
		woken   = false // a change has ended the last wait
		missing = false // the previous result was empty
		epoch   uint64  // epoch of the previous result
		known   any     // the previous result, if it can be compared with the next
		counted = false // the query is charged to the memory budget
		ending  = false // the timer has been shortened
	)
	defer watch.Reset()
	for {
		allowed, filter, err := s.authorize(view, o.Token, q)
		if err != nil {
			return nil, meta, err
		}
		a, err := s.Answer(view, allowed, watch)
		if err != nil {
			return nil, meta, err
		}
		// Decide whether the result has changed. A snapshot restore, which changes the epoch,
		// always counts as a change, because the indexes before and after it cannot be compared.
		news := (view.Changed(allowed, a, o.Index, missing) && !state.Unchanged(allowed, known, a.Value)) || (woken && view.Epoch() != epoch)
		if expired || news {
			value, meta := s.respond(view, a, filter, meta)
			return value, meta, nil
		}
		if a.Missing && !ending {
			var pause time.Duration
			if pause, ending = view.EndsEarly(allowed, o.Index, !counted, watch); ending {
				timer.Reset(min(pause, time.Until(deadline)))
			}
		}
		missing, epoch = a.Missing, view.Epoch()
		// Remember the result, so that a later write that leaves it equal does not end the query.
		// Do not remember a result that is older than the caller's index, because the caller has
		// seen a different one. Do not remember a result of a type that cannot be compared either,
		// because it would only occupy memory during the wait.
		if a.Changed >= o.Index && state.Unchanged(allowed, a.Value, a.Value) {
			known = a.Value
		}
		if changes, ok := q.(*health.Changes); ok {
			q = changes.From(view.Index) // skip the entries already scanned
		}
		watch.Add(view.Gone())
		watch.Add(aclChanged)
		if !counted {
			group := queryGroup(o.Token, q)
			if err := s.Budget.Clients().Take(group, memory.StreamBytes); err != nil {
				return nil, meta, err
			}
			defer s.Budget.Clients().Return(group, memory.StreamBytes)
			counted = true
		}
		s.waiting.Add(1)
		expired = !watch.Wait(ctx, timer.C) || isClosed(aclChanged)
		s.waiting.Add(-1)
		if ctx.Err() != nil {
			return nil, meta, ctx.Err()
		}
		watch.Reset()
		woken = !expired
		if expired && o.Mode != mvcc.Stale && s.Lag() > rpc.MaxLag {
			// Fail at once instead of waiting for a leader, so that the caller can move to a server
			// that has one.
			return nil, meta, &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader"}
		}
		if expired || (o.MaxStale > 0 && s.Lag() > o.MaxStale) {
			// The wait has timed out, or this server lags by more than the caller accepts. Call
			// Store.View again, so that the result satisfies the consistency mode.
			if view, meta, err = s.View(ctx, o); err != nil {
				return nil, meta, err
			}
			continue
		}
		s.woken.Add(1)
		rpc.Yield(ctx)
		// The change that woke this query happened after the request arrived, so the newest view
		// satisfies every consistency mode.
		if err := s.Trusted(); err != nil {
			return nil, meta, err
		}
		// Read the lag before the view, so that the view is at least as recent as the reported lag
		// claims.
		_, meta.KnownLeader = s.Node.Leader()
		meta.LastContact = s.Lag()
		view = s.Machine.View()
	}
}

// queryGroup returns the memory group to which a blocking query is charged. Each token has its own
// groups, and its service queries have a separate one. Other callers and other kinds of query
// therefore cannot use up the memory that DNS and xDS need.
func queryGroup(token string, q any) memory.Group {
	if _, ok := q.(*health.ServiceQuery); ok {
		return memory.Group{Kind: "blocking queries of services with this token", Token: token}
	}
	return memory.Group{Kind: "blocking queries with this token", Token: token}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// awaitACL waits until the leader of a new cluster has created the initial tokens. It reports
// whether a denied request should be authorized again.
func (s *Store) awaitACL(ctx context.Context) bool {
	if s.Enforcer == withoutACLs {
		return false // even without ACLs, a znode's own ACL can deny
	}
	if s.aclReady.Load() || s.Secondary != nil { // a secondary datacenter creates no initial tokens
		return false
	}
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	for !s.Machine.View().ACL.Begun() {
		if !backoff.Sleep(held, retryPause) {
			return false
		}
	}
	s.aclReady.Store(true)
	return true
}

// respond applies the caller's ACL filter, which may be nil, and completes the metadata.
func (s *Store) respond(view *state.View, a state.QueryResult, f *aclFilter, meta mvcc.Meta) (any, mvcc.Meta) {
	meta.Index, meta.Epoch = a.Index, s.epoch+view.Epoch()
	meta.Generation, meta.Lineage = s.Machine.Describe(view)
	if f != nil {
		shown := s.filterAnswer(view, a, f)
		meta.Epoch, meta.Filtered = f.epoch(meta.Epoch, shown.untouched), shown.removed
		if !shown.untouched {
			a.Value = shown.value
		}
	}
	return a.Value, meta
}

// View returns a view that satisfies the consistency mode of o, and its staleness.
func (s *Store) View(ctx context.Context, o mvcc.ReadOptions) (*state.View, mvcc.Meta, error) {
	meta := mvcc.Meta{Mode: o.Mode}
	if err := s.Trusted(); err != nil {
		return nil, meta, err
	}
	if o.Mode == mvcc.Stale && s.caughtUp.Load() {
		var view *state.View
		view, meta = s.staleView(o.MaxStale)
		if view != nil {
			return view, meta, nil
		}
		meta.Mode = mvcc.Default
	}
	if o.Mode == mvcc.Default && s.Node.Leading() && s.Node.WaitCommitted(canceledContext) == nil {
		view := s.Machine.View()
		if s.Node.Leading() { // the process may have been paused since the last check
			meta.KnownLeader = true
			return view, meta, nil
		}
	}
	held, cancel := context.WithTimeout(ctx, s.Hold)
	defer cancel()
	began := time.Now()
	view, err := s.current(held, o.Mode == mvcc.Consistent)
	if o.Mode == mvcc.Consistent {
		s.Metrics.Took("rpc.consistentRead", began)
	}
	if err == nil {
		err = s.Trusted() // the state may have been found to differ meanwhile
	}
	if err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return nil, meta, err
	}
	s.CaughtUp()
	meta.KnownLeader, meta.LastContact = true, s.Lag()
	return view, meta, nil
}

// staleView returns this server's newest view and its staleness. The view is nil if maxStale is
// positive and the server lags by more than that. The caller must make sure that the server has
// caught up since it started.
func (s *Store) staleView(maxStale time.Duration) (*state.View, mvcc.Meta) {
	meta := mvcc.Meta{Mode: mvcc.Stale}
	_, meta.KnownLeader = s.Node.Leader()
	meta.LastContact = s.Lag()
	if maxStale != 0 && meta.LastContact > maxStale {
		return nil, meta
	}
	return s.Machine.View(), meta
}

// canceledContext is a context that is already canceled, for calls that must not block.
var canceledContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// current returns a view that contains every entry committed before the call. It waits for a leader
// until ctx is done. If confirmed is set, the leader first verifies its leadership with a quorum.
func (s *Store) current(ctx context.Context, confirmed bool) (*state.View, error) {
	var last error // error of the last attempt that did not time out
	for {
		if s.Node.Leading() {
			view, err := s.leaderView(ctx, confirmed)
			if !retryable(err) {
				return view, err
			}
		}
		if err := s.WaitLeader(ctx); err != nil {
			if id, ok := s.Node.Leader(); ok && id == s.ID && mvcc.CodeOf(err) == mvcc.NoLeader {
				return nil, notReady("the leader has not yet applied the entries of earlier terms")
			}
			return nil, err
		}
		if s.Node.Leading() {
			continue
		}
		err := s.catchUp(ctx, confirmed)
		if err == nil {
			return s.Machine.View(), nil
		}
		if last == nil || !errors.Is(err, context.DeadlineExceeded) {
			last = err
		}
		if !rpc.TryElsewhere(err) || !backoff.Sleep(ctx, retryPause) {
			return nil, Because(last)
		}
	}
}

// leaderView returns the leader's view with all committed entries applied. It returns
// [consensus.ErrNotLeader] if this server has lost leadership.
func (s *Store) leaderView(ctx context.Context, confirmed bool) (*state.View, error) {
	if confirmed {
		if err := s.Node.Verify(ctx); err != nil {
			return nil, readError(err)
		}
	}
	// Wait until all committed entries are applied here. A follower may already have served one of
	// them, and this read must not return older data.
	err := s.Node.WaitCommitted(ctx)
	if errors.Is(err, consensus.ErrNotApplied) {
		return nil, notReady("the leader has not yet applied all committed entries")
	}
	if err != nil {
		return nil, readError(err)
	}
	view := s.Machine.View()
	if !s.Node.Leading() { // the process may have been paused since the last check
		return nil, consensus.ErrNotLeader
	}
	return view, nil
}

// catchUp fetches the leader's commit index and waits until it is applied here. Concurrent
// reads share one request. A timeout is reported as "not ready", so that the caller tries
// another server.
func (s *Store) catchUp(ctx context.Context, confirmed bool) error {
	fetch := &s.committed
	if confirmed {
		fetch = &s.confirmed
	}
	began := time.Now()
	index, err := fetch.Do(ctx)
	if err != nil {
		return err
	}
	err = s.Node.WaitApplied(ctx, index)
	if errors.Is(err, consensus.ErrNotApplied) {
		return notReady(fmt.Sprintf("this server has not caught up: the commit index is %d, and the applied index is %d", index, s.Node.Applied()))
	}
	if err == nil {
		s.lagging.confirm(began)
	}
	return err
}

// fetchCommitIndex fetches the leader's commit index.
func (s *Store) fetchCommitIndex(ctx context.Context, confirmed bool) (uint64, error) {
	id, err := s.LivingLeader()
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, commitIndexTimeout)
	defer cancel()
	ctx, cancel = s.WhileLeads(ctx, id, 0)
	defer cancel()
	return s.Leader.Committed(ctx, id, confirmed)
}

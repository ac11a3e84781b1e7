package replica

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// subscriber serves the subscription of one client agent, which is a single RPC that watches many
// queries. Only the goroutine of that RPC uses the fields, except where noted.
type subscriber struct {
	store    *Store
	observe  subscription.Observer
	out      subscription.Writer
	requests chan *subscription.Request
	ended    chan struct{}
	// status is the metadata that is sent with every reply.
	status mvcc.Meta
	// lagged is closed when [Store.WatchLag] next finds that this server lags behind the leader. It
	// may be nil.
	lagged <-chan struct{}

	followers  map[uint64]*follower
	grants     map[grantKey]*grant
	authorized time.Time // when all followers were last authorized

	wake chan struct{}
	mu   sync.Mutex
	// due holds the subscribed queries whose results may have changed. If allDue is set, every
	// query must be refreshed.
	due    []*follower
	allDue bool
}

// follower is one query that a subscriber watches.
type follower struct {
	subscriber *subscriber
	number     uint64
	q          any
	topic      *topic
	grant      *grant
	// have and changed are the checksum and the last-modified index of the result that the client
	// agent has. changed is zero until this server has sent a result.
	have     subscription.Checksum
	changed  uint64
	filtered bool
	due      bool // guarded by subscriber.mu
}

// grantKey identifies a token with its current permissions.
type grantKey struct {
	token       string
	permissions <-chan struct{} // closed when they change; see [Rights.Follow]
}

// grant is a watch on the permissions of one token. All queries of a subscription that use this
// token share it.
type grant struct {
	grantKey
	users   int
	release func()
}

// errSubscriptionEnded tells a client agent that its subscription is gone, so that it subscribes
// again.
var errSubscriptionEnded = &mvcc.Error{Code: mvcc.Unknown, Text: "the subscription has ended"}

// subscriptionGroup returns the memory group to which the subscribed queries of a token are
// charged.
func subscriptionGroup(token string) memory.Group {
	return memory.Group{Kind: "subscribed queries with this token", Token: token}
}

// Subscribe serves the subscription of a client agent until ctx is done or this server must not serve its state.
// body is the first request.
func (s *Store) Subscribe(ctx context.Context, body []byte, send func(rpc.Reply) error) error {
	first, err := subscription.DecodeRequest(body)
	if err == nil {
		_, _, err = s.View(ctx, mvcc.ReadOptions{Mode: mvcc.Stale})
	}
	if err != nil {
		return err
	}
	b := &subscriber{
		store: s, observe: subscription.ObserverOf(ctx), requests: make(chan *subscription.Request), ended: make(chan struct{}), wake: make(chan struct{}, 1),
		followers: map[uint64]*follower{}, grants: map[grantKey]*grant{}, authorized: time.Now(),
	}
	b.status.Generation, b.status.Lineage = s.Machine.Describe(s.Machine.View())
	b.out.Send = func(body []byte, more bool) error {
		generation, lineage := s.Machine.Describe(s.Machine.View())
		// The servers have lost data since the subscription began, so end it. The agent applies one
		// generation and lineage to all results of a batch, so those values must not change within
		// a subscription. The agent then subscribes again.
		if generation != b.status.Generation || lineage.Began != b.status.Lineage.Began {
			return errSubscriptionEnded
		}
		b.status.Lineage = lineage
		if !more {
			_, b.status.KnownLeader = s.Node.Leader()
			b.status.Mode, b.status.LastContact = mvcc.Stale, s.Lag()
		}
		return send(rpc.Reply{Meta: b.status, Body: body, More: more})
	}
	all, id := &s.subscriptions, first.ID
	all.mu.Lock()
	all.open[id] = b
	all.mu.Unlock()
	defer func() {
		all.mu.Lock()
		delete(all.open, id)
		all.mu.Unlock()
		close(b.ended)
		for _, f := range b.followers {
			b.remove(f)
		}
	}()
	return b.run(ctx, first)
}

// Resubscribe passes a further request, which adds or removes queries, to an open subscription.
func (s *Store) Resubscribe(ctx context.Context, body []byte) error {
	r, err := subscription.DecodeRequest(body)
	if err != nil {
		return err
	}
	all := &s.subscriptions
	all.mu.Lock()
	b := all.open[r.ID]
	all.mu.Unlock()
	if b != nil {
		select {
		case b.requests <- r:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-b.ended:
		}
	}
	return errSubscriptionEnded
}

// run sends a batch of events after each request of the client agent, and after each change of a
// result. While this server lags, and once when it has caught up, it also sends an empty batch,
// which reports the lag.
func (b *subscriber) run(ctx context.Context, request *subscription.Request) error {
	for {
		if err := b.sendBatch(request); err != nil {
			return err
		}
		var err error
		if request, err = b.wait(ctx); err != nil {
			return err
		}
		rpc.Yield(ctx)
	}
}

// wait blocks until the next batch must be sent. It returns the client agent's request if that is
// the cause, and otherwise nil.
func (b *subscriber) wait(ctx context.Context) (*subscription.Request, error) {
	s := b.store
	for {
		var recheck <-chan time.Time
		if interrupt := s.lagging.interrupt.Load(); b.lagged == nil && interrupt != nil && (*interrupt).Err() == nil {
			b.lagged = (*interrupt).Done()
		}
		impaired := !b.status.KnownLeader || b.status.LastContact > rpc.MaxLag
		if impaired || b.lagged == nil {
			recheck = time.After(lagInterval)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case r := <-b.requests:
			return r, nil
		case <-b.wake:
			return nil, nil
		case <-b.lagged:
			b.lagged = nil
			if err := b.out.Flush(); err != nil { // an empty batch reports the lag
				return nil, err
			}
			if err := s.Trusted(); err != nil {
				return nil, err
			}
		case <-recheck:
			if _, known := s.Node.Leader(); impaired && known && s.Lag() <= rpc.MaxLag {
				return nil, nil
			}
		}
	}
}

// sendBatch executes a request, which may be nil, and sends all pending changes.
func (b *subscriber) sendBatch(r *subscription.Request) error {
	if err := b.store.Trusted(); err != nil {
		return err
	}
	index := b.store.Machine.View().Index
	if r != nil {
		b.execute(r)
	}
	b.mu.Lock()
	due, all := b.due, b.allDue
	for _, f := range due {
		f.due = false
	}
	b.due, b.allDue = nil, false
	b.mu.Unlock()
	if all {
		due, b.authorized = due[:0], time.Now()
		for _, f := range b.followers {
			due = append(due, f)
		}
	}
	for _, f := range due {
		if b.followers[f.number] == f {
			b.store.woken.Add(1)
			b.refresh(f, f.grant.token, f.topic.key.query, f.topic.q)
		}
	}
	if r != nil {
		b.out.Write(&subscription.Event{Kind: subscription.Confirmed, Number: r.Serial, Index: index})
	}
	if err := b.store.Trusted(); err != nil { // without the Flush, the agent discards the batch
		return err
	}
	return b.out.Flush()
}

// execute removes and adds the queries that a request lists. It declines each query that is invalid
// or exceeds a limit.
func (b *subscriber) execute(r *subscription.Request) {
	for _, number := range r.Remove {
		if f := b.followers[number]; f != nil {
			b.remove(f)
		}
	}
	if time.Since(b.authorized) > reauthorizeInterval {
		b.mu.Lock()
		b.allDue = true
		b.mu.Unlock()
	}
	for _, add := range r.Add {
		q, err := state.DecodeQuery(add.Query)
		if err != nil || !state.Subscribable(q) || state.Prepare(q) != nil || len(add.Query)+len(add.Token) > subscription.MaxQueryBytes ||
			len(b.followers) >= subscription.MaxQueries || b.followers[add.Number] != nil ||
			b.store.admitQuery(context.Background(), mvcc.ReadOptions{Token: add.Token, Mode: mvcc.Stale}, q) != nil ||
			b.store.Budget.Clients().Take(subscriptionGroup(add.Token), followerBytes) != nil {
			b.out.Write(&subscription.Event{Kind: subscription.Declined, Number: add.Number})
			continue
		}
		f := &follower{subscriber: b, number: add.Number, q: q, have: add.Have}
		b.followers[f.number] = f
		b.observe(q, true, true)
		b.store.waiting.Add(1)
		b.setGrant(f, grantKey{token: add.Token}, func() {})
		b.refresh(f, add.Token, string(add.Query), q)
		if f.topic != nil {
			f.q = f.topic.q // share the topic's copy of the query to save memory
		}
	}
}

// refresh sends the changes of a subscribed query's result, if there are any. If that fails, it
// removes the query from the subscription, and tells the client agent that the query was denied or
// must be sent in an RPC of its own.
func (b *subscriber) refresh(f *follower, token, query string, q any) {
	err := errViewOutdated
	for errors.Is(err, errViewOutdated) {
		err = b.sendChange(f, token, query, q)
	}
	if err == nil {
		return
	}
	b.remove(f)
	event := subscription.Event{Kind: subscription.Declined, Number: f.number}
	if mvcc.CodeOf(err) == mvcc.Denied && b.store.Machine.View().ACL.Begun() { // a denial is not final before the initial tokens exist
		event.Kind, event.Parts = subscription.Denied, [][]byte{[]byte(err.Error())}
	}
	b.out.Write(&event)
}

func (b *subscriber) sendChange(f *follower, token, query string, q any) error {
	s := b.store
	view := s.Machine.View()
	if s.Enforcer.MayWait(view, token, q) {
		return errDeclined // waiting would delay the subscription's other queries
	}
	if grants, ok := q.(*acl.GrantsQuery); ok && grants.Accessor != "" {
		return errDeclined // only the caller's own token is watched for changes
	}
	_, filter, err := s.authorize(view, token, q)
	if err != nil {
		return err
	}
	permissions, release := s.Enforcer.Follow(view, token, q)
	if isClosed(permissions) {
		release()
		return errDeclined // the token has just expired
	}
	b.setGrant(f, grantKey{token, permissions}, release)
	key := topicKey{query: query}
	if filter != nil {
		key.permissions = permissions
	}
	if f.topic == nil || f.topic.key != key {
		s.leaveTopic(f)
		f.topic = s.subscriptions.join(key, q, f)
	}
	v, err := s.currentVersion(f.topic, view, token, filter)
	if err != nil || (v.Checksum == f.have && v.event.Changed == f.changed && v.event.Filtered == f.filtered) {
		return err
	}
	parts, stream, err := s.differences(v, f.have)
	if err != nil {
		return err
	}
	event := v.event
	event.Number, event.Parts = f.number, parts
	f.have, f.changed, f.filtered = v.Checksum, event.Changed, event.Filtered
	if stream {
		b.out.Stream(&event, v.Whole())
	} else {
		b.out.Write(&event)
	}
	return nil
}

// setGrant attaches a subscribed query to the watch on its token's permissions, and creates that
// watch if necessary. release is the function that ends the caller's [Rights.Follow]. setGrant
// takes the responsibility for calling it.
func (b *subscriber) setGrant(f *follower, key grantKey, release func()) {
	g := b.grants[key]
	if g != nil {
		release()
	} else {
		g = &grant{grantKey: key, release: release}
		b.grants[key] = g
		if key.permissions != nil {
			b.watchGrant(g)
		}
	}
	g.users++
	b.dropGrant(f)
	f.grant = g
}

// watchGrant starts a goroutine that schedules a refresh of all subscribed queries when the
// permissions of g change.
func (b *subscriber) watchGrant(g *grant) {
	released, release := make(chan struct{}), g.release
	g.release = func() {
		close(released)
		release()
	}
	go func() {
		select {
		case <-g.permissions:
			b.notify(nil)
		case <-released:
		}
	}()
}

func (b *subscriber) dropGrant(f *follower) {
	g := f.grant
	if g == nil {
		return
	}
	g.users--
	if g.users == 0 {
		delete(b.grants, g.grantKey)
		g.release()
	}
}

func (b *subscriber) remove(f *follower) {
	delete(b.followers, f.number)
	b.observe(f.q, true, false)
	b.store.waiting.Add(-1)
	b.store.Budget.Clients().Return(subscriptionGroup(f.grant.token), followerBytes)
	b.store.leaveTopic(f)
	b.dropGrant(f)
}

// notify schedules a refresh of the subscribed query f, or of all subscribed queries if f is nil.
// Any goroutine may call it.
func (b *subscriber) notify(f *follower) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case f == nil:
		b.allDue = true
	case !f.due:
		f.due, b.due = true, append(b.due, f)
	}
	loop.Wake(b.wake)
}

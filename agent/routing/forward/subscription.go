package forward

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// subscriber serves all stale blocking queries of a client agent from one subscription, which is a
// single long-running RPC. This file has the methods for the agent's readers, and stream.go has
// those that talk to the server.
type subscriber struct {
	store *Store
	ctx   context.Context
	// wake signals that there is a request to send to the server.
	wake  chan struct{}
	renew chan struct{}
	// arrivals counts the messages that have arrived in the subscription. requestTimer is the timeout
	// of the request that is being sent to the server, or nil.
	arrivals     atomic.Uint64
	requestTimer atomic.Pointer[rpc.IdleTimer]

	mu       sync.Mutex
	byKey    map[memberKey]*member
	byNumber map[uint64]*member // the queries that were sent to the current server
	numbered uint64
	added    []*member
	removed  []uint64
	bytes    int
	running  bool

	// status is the metadata of the last batch of events from the server.
	status mvcc.Meta
	// Each request to the server has a serial number. sent is the serial of the last request that
	// was sent, wanted is the last one that a reader waits for, and confirmed is the last one that
	// the server has confirmed. confirmation is closed and replaced at each confirmation.
	sent, wanted, confirmed uint64
	confirmation            chan struct{}
	// confirmedIndex is the index of the server's state when it last confirmed a request.
	confirmedIndex uint64
	// lags counts how often a server has reported that it lags behind the leader. Each increase
	// ends the blocking queries that are waiting.
	lags int
	// down is set when all servers have failed in turn, and is cleared when one responds. failure
	// is the last error.
	down    bool
	failure error
}

type memberKey struct{ query, token string }

// member is one query in the subscription, with its current result. subscriber.mu guards its
// fields.
type member struct {
	memberKey
	q       any
	readers int
	// keepUntil is the time after which the query is removed from the subscription if it has no
	// readers.
	keepUntil time.Time
	// updated is closed and replaced to wake the readers that wait for this query.
	updated chan struct{}

	number  uint64 // zero until the query is sent to the current server
	result  *subscription.Result
	event   subscription.Event // the last event, without its Parts
	offered bool               // sent to some server; used only by run's goroutine
	// current is set once the server that now serves the subscription has sent this query's result.
	current bool
	// err is set once the query has left the subscription. It is the server's ACL denial, or
	// errDeclined.
	err error
	// status is the server's metadata from the batch of events that delivered this query's last
	// result or its ACL denial.
	status mvcc.Meta

	// newest is the highest last-modified index (Event.Changed) of any event, and newestSum is the
	// checksum of the result at that index. revisions counts how often the result has changed
	// without a new index, which happens when the token's permissions change or the servers are
	// replaced.
	newest    uint64
	newestSum subscription.Checksum
	revisions int
	// confirmedIndex helps when a reader's index is higher than the result's own index, as happens
	// with an empty result. It is the highest such reader's index at which the server has confirmed
	// that the result is still current.
	confirmedIndex uint64
	// delivered is the value that the field revisions had when a reader last got the result. A
	// difference shows that the result has changed since, although its index has not.
	delivered int
}

var (
	// errDeclined means that a query must be sent in an RPC of its own.
	errDeclined = errors.New("the subscription does not carry the query")
	// errUnsubscribed means that a query left the subscription while a reader was waiting for it.
	// The cause may be a change of the reader's permissions, which a new blocking query would not
	// notice. The reader must therefore read again in its own RPC, without blocking.
	errUnsubscribed = errors.New("the subscription no longer carries the query")
)

// Subscribe makes the Store serve stale blocking queries from a single subscription RPC, until ctx
// is done. It must be called before the first read.
func (s *Store) Subscribe(ctx context.Context) {
	s.subscriber = &subscriber{
		store: s, ctx: ctx, wake: make(chan struct{}, 1), renew: make(chan struct{}, 1), confirmation: make(chan struct{}),
		byKey: map[memberKey]*member{}, byNumber: map[uint64]*member{},
	}
}

// Renew moves the subscription to a new connection.
func (s *Store) Renew() {
	if s.subscriber != nil {
		loop.Wake(s.subscriber.renew)
	}
}

// subscribes reports whether a read is served from the subscription. A read with a MaxStale limit
// is not, because the agent knows the server's lag only as of the last batch of events.
func (s *Store) subscribes(o mvcc.ReadOptions, q any) bool {
	return s.subscriber != nil && o.Index > 0 && o.Mode == mvcc.Stale && o.MaxStale == 0 && !o.AsOf.Asked() && state.Subscribable(q)
}

// await serves a blocking query from the subscription. If that is not possible, it sends the query
// in an RPC of its own. Only such an RPC counts against the rate limit.
func (s *Store) await(ctx context.Context, o mvcc.ReadOptions, q any, query []byte) (answer, error) {
	end := time.Now().Add(o.Wait)
	a, err := s.subscriber.read(ctx, o, query)
	if err != errDeclined && err != errUnsubscribed && (err != nil || a.meta.Index >= o.Index) {
		return a, err
	}
	o.Wait = time.Until(end)
	if err != errDeclined || o.Wait <= 0 {
		// Read without blocking, because the caller's index does not show whether its result is
		// still current. That happens if the query left the subscription during the wait, or if the
		// subscription's result has a lower index than the caller's.
		o.Index, o.Wait = 0, 0
	}
	if err := s.allowQuery(ctx, o, q); err != nil {
		return answer{}, err
	}
	return s.fetchInGeneration(ctx, o, q, query)
}

// read returns a query's result from the subscription. Like a blocking query on a server, it waits
// until the index rises, the token's permissions change, the server lags, or the wait time ends.
// When the wait time ends, it asks the server to confirm that the result is still current. If all
// servers fail, it returns an error after the hold timeout.
func (b *subscriber) read(ctx context.Context, o mvcc.ReadOptions, query []byte) (answer, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.member(o.Token, query)
	if m == nil || m.err != nil {
		return answer{}, errDeclined
	}
	m.readers++
	defer func() {
		m.readers--
		if m.err == nil {
			m.keepUntil = time.Now().Add(lingerTime)
		}
	}()
	began, revisions, lags := time.Now(), m.delivered, b.lags
	timer := time.NewTimer(o.Wait)
	defer timer.Stop()
	var serial uint64   // serial of the request that confirms the result
	var arrivals uint64 // b.arrivals when the timer for the confirmation was started
	var known any       // the result as of the caller's index
	for {
		news := m.current && m.event.Changed > o.Index && !state.Unchanged(m.q, known, m.result.Value)
		if m.current && !news && m.event.Changed >= o.Index {
			known = m.result.Value
		}
		switch {
		case m.err == errDeclined && m.event.Kind != 0:
			return answer{}, errUnsubscribed
		case m.err != nil:
			return answer{meta: m.status}, m.err
		case m.current && (news || m.revisions != revisions || b.lags != lags || (serial > 0 && b.confirmed >= serial)):
			meta := b.status
			meta.Index, meta.Epoch, meta.Filtered, m.delivered = m.event.Index, m.event.Epoch, m.event.Filtered, m.revisions
			if meta.Index < o.Index && serial > 0 && b.confirmed >= serial && b.confirmedIndex >= o.Index {
				meta.Index, m.confirmedIndex = o.Index, max(m.confirmedIndex, o.Index)
			}
			return answer{m.result.Value, meta}, nil
		}
		var giveUp <-chan time.Time
		if b.down {
			hold := b.store.holdTimeout() - time.Since(began)
			if hold <= 0 {
				return answer{}, b.store.None(b.failure)
			}
			giveUp = time.After(hold)
		}
		updated, confirmation := m.updated, b.confirmation
		if serial == 0 {
			confirmation = nil
		}
		b.mu.Unlock()
		expired := false
		select {
		case <-updated:
		case <-confirmation:
		case <-giveUp:
		case <-timer.C:
			expired = true
		case <-ctx.Done():
		}
		b.mu.Lock()
		switch {
		case ctx.Err() != nil:
			return answer{}, ctx.Err()
		case !expired:
			continue
		case serial == 0:
			serial = b.sent + 1
			b.wanted = serial
			b.requestDue()
		case b.arrivals.Load() == arrivals:
			return answer{}, b.store.None(context.DeadlineExceeded)
		}
		// Wait for the confirmation. It follows the batch that the server is sending, so keep waiting
		// for as long as parts of that batch arrive.
		arrivals = b.arrivals.Load()
		timer.Reset(b.store.attemptTimeout(mvcc.ReadOptions{}, 0))
	}
}

// The caller of any of the following methods must hold b.mu.

// member returns the subscribed query for a query and token, and adds it to the subscription if
// necessary. It returns nil if the query cannot be subscribed, for example because of a limit.
func (b *subscriber) member(token string, query []byte) *member {
	if m := b.byKey[memberKey{string(query), token}]; m != nil {
		return m
	}
	if len(b.byKey) >= subscription.MaxQueries || len(query)+len(token) > subscription.MaxQueryBytes || b.ctx.Err() != nil {
		return nil
	}
	// Decode a copy of the query, because the caller's strings may be slices of a much larger URL,
	// which the member would keep in memory.
	q, err := state.DecodeQuery(query)
	if err != nil {
		return nil
	}
	m := &member{memberKey: memberKey{string(query), strings.Clone(token)}, q: q, updated: make(chan struct{})}
	// Remember the servers' current generation, from which the reader has its index. If the servers
	// are replaced before the first result arrives, that result has another generation, and wakes
	// the reader whatever its index.
	m.status.Generation = b.store.generation.latest()
	b.byKey[m.memberKey], b.added = m, append(b.added, m)
	b.requestDue()
	if !b.running {
		b.running = true
		go b.run()
	}
	return m
}

func (b *subscriber) requestDue() { loop.Wake(b.wake) }

func (m *member) wakeReaders() {
	if m.readers > 0 {
		close(m.updated)
		m.updated = make(chan struct{})
	}
}

func (b *subscriber) wakeAll() {
	for _, m := range b.byKey {
		m.wakeReaders()
	}
}

// setResult replaces the result of the subscribed query m with r, which may be nil, and updates the
// memory accounting.
func (b *subscriber) setResult(m *member, r *subscription.Result) {
	before := b.bytes
	if m.result != nil {
		b.bytes -= m.result.Bytes
	}
	m.result = r
	if r != nil {
		b.bytes += r.Bytes
	}
	b.store.Caches.Pin(int64(b.bytes - before))
}

// withdraw asks the server to stop sending events for the subscribed query m.
func (b *subscriber) withdraw(m *member) {
	if m.number != 0 {
		delete(b.byNumber, m.number)
		b.removed = append(b.removed, m.number)
		b.requestDue()
	}
	m.number, m.current = 0, false
}

// end removes the query m from the subscription, and makes its readers fail with err. A query that
// the server has declined stays in b.byKey for declinedTime, so that the query is not sent to the
// server again at once.
func (b *subscriber) end(m *member, err error) {
	b.withdraw(m)
	b.setResult(m, nil)
	m.err, m.keepUntil = err, time.Now().Add(declinedTime)
	m.wakeReaders()
	if err != errDeclined {
		delete(b.byKey, m.memberKey)
	}
}

// sweep removes the subscribed queries that are no longer needed, and reports whether any are left.
func (b *subscriber) sweep() bool {
	now := time.Now()
	for key, m := range b.byKey {
		if m.readers == 0 && now.After(m.keepUntil) {
			b.end(m, errDeclined)
			delete(b.byKey, key)
		}
	}
	b.added = slices.DeleteFunc(b.added, func(m *member) bool { return m.err != nil })
	return len(b.byKey) > 0
}

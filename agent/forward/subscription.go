package forward

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/internal/subscription"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// subscriber serves stale blocking queries from one subscription. This file has the side of the readers,
// and stream.go that of the server.
type subscriber struct {
	store *Store
	ctx   context.Context
	// wake tells the stream that a request is due.
	wake  chan struct{}
	renew chan struct{}

	mu       sync.Mutex
	byKey    map[memberKey]*member
	byNumber map[uint64]*member // the members that were offered to the current server
	numbered uint64
	added    []*member
	removed  []uint64
	bytes    int
	running  bool
	// unsupportedUntil is set when a server has no subscriptions.
	unsupportedUntil time.Time

	// status is the metadata of the last batch.
	status mvcc.Meta
	// sent, wanted and confirmed are serials of requests: the last one that was sent, that a reader waits for,
	// and that the server has confirmed. confirmation is closed when confirmed rises.
	sent, wanted, confirmed uint64
	confirmation            chan struct{}
	// confirmedIndex is the index of the server's state at that confirmation.
	confirmedIndex uint64
	// lags counts the reports of a lagging server.
	lags int
	// down is set from a round in which all servers have failed until one responds. failure is the last error.
	down    bool
	failure error
}

type memberKey struct{ query, token string }

// member is a query in the subscription. The subscriber's lock guards it.
type member struct {
	memberKey
	q       any
	readers int
	// keepUntil is when it is dropped if it has no readers.
	keepUntil time.Time
	// updated is closed when its readers should look again.
	updated chan struct{}

	number  uint64 // zero unless it was offered to the current server
	result  *subscription.Result
	event   subscription.Event // without its parts
	offered bool               // to any server; only the goroutine of run uses it
	// current is set once the current server has sent the result.
	current bool
	// err is the server's denial, or errDeclined.
	err error
	// status is the metadata of the batch with the last result or the denial.
	status mvcc.Meta

	// newest is the highest Changed of any event, and newestSum the checksum with it. revisions counts how often
	// the result changed while that index did not, which is the effect of new permissions or a new generation.
	newest    uint64
	newestSum subscription.Sum
	revisions int
	// confirmedIndex is the highest index of a reader that got the result although that has a lower one, as an empty result does.
	confirmedIndex uint64
	// delivered is the value of revisions that a reader last got.
	delivered int
}

var (
	// errDeclined means that a query must be sent in an RPC of its own.
	errDeclined = errors.New("the subscription does not carry the query")
	// errUnsubscribed is errDeclined for a reader that was waiting. The cause may be a change of its permissions, which
	// a new blocking query would not notice.
	errUnsubscribed = errors.New("the subscription no longer carries the query")
)

// Subscribe makes the Store follow stale blocking queries in one subscription, until ctx is done. It must be
// called before the first read.
func (s *Store) Subscribe(ctx context.Context) {
	s.subscriber = &subscriber{
		store: s, ctx: ctx, wake: make(chan struct{}, 1), renew: make(chan struct{}, 1), confirmation: make(chan struct{}),
		byKey: map[memberKey]*member{}, byNumber: map[uint64]*member{},
	}
}

// Renew moves the subscription to a new connection.
func (s *Store) Renew() {
	if s.subscriber != nil {
		select {
		case s.subscriber.renew <- struct{}{}:
		default:
		}
	}
}

// subscribes reports whether a read is served from the subscription. One with a bound on its staleness is not, because
// the server's status is known only as of the last batch.
func (s *Store) subscribes(o mvcc.ReadOptions, q any) bool {
	return s.subscriber != nil && o.Index > 0 && o.Mode == mvcc.Stale && o.MaxStale == 0 && !o.Past.Asked() && state.Subscribable(q)
}

// await serves a blocking query from the subscription, or else with an RPC. Only that counts against the rate limit.
func (s *Store) await(ctx context.Context, o mvcc.ReadOptions, q any, query []byte) (answer, error) {
	end := time.Now().Add(o.Wait)
	a, err := s.subscriber.read(ctx, o, query)
	if err != errDeclined && err != errUnsubscribed && (err != nil || a.meta.Index >= o.Index) {
		return a, err
	}
	o.Wait = time.Until(end)
	if err != errDeclined || o.Wait <= 0 {
		o.Index, o.Wait = 0, 0 // the caller's index says nothing about its result
	}
	if err := s.allowQuery(ctx, o, q); err != nil {
		return answer{}, err
	}
	return s.fetchInGeneration(ctx, o, q, query)
}

// read waits for the same events as a blocking query on a server: a higher index, new permissions, a lagging
// server, or the end of the wait time. In the last case, it has the server confirm the result.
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
	var serial uint64 // of the request that confirms the result
	var known any     // the result as of the caller's index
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
			meta.Index, meta.Line, meta.Filtered, m.delivered = m.event.Index, m.event.Epoch, m.event.Filtered, m.revisions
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
		case expired && serial > 0:
			return answer{}, b.store.None(context.DeadlineExceeded)
		case expired:
			serial = b.sent + 1
			b.wanted = serial
			b.requestDue()
			timer.Reset(b.store.attemptTimeout(mvcc.ReadOptions{}))
		}
	}
}

// The following methods require the lock.

// member returns the member for a query, which it adds if necessary. It returns nil if that is not possible.
func (b *subscriber) member(token string, query []byte) *member {
	if m := b.byKey[memberKey{string(query), token}]; m != nil {
		return m
	}
	if len(b.byKey) >= subscription.MaxQueries || len(query)+len(token) > subscription.MaxQueryBytes ||
		time.Now().Before(b.unsupportedUntil) || b.ctx.Err() != nil {
		return nil
	}
	q, err := state.DecodeQuery(query) // a copy, because the caller's strings may be slices of a much larger URL
	if err != nil {
		return nil
	}
	m := &member{memberKey: memberKey{string(query), strings.Clone(token)}, q: q, updated: make(chan struct{})}
	// The reader's index is from this generation, but the first result may already be from the next.
	m.status.Generation = b.store.generation.latest()
	b.byKey[m.memberKey], b.added = m, append(b.added, m)
	b.requestDue()
	if !b.running {
		b.running = true
		go b.run()
	}
	return m
}

func (b *subscriber) requestDue() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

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

// setResult replaces the result of a member. It may be nil.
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

// withdraw tells the server to stop sending a member.
func (b *subscriber) withdraw(m *member) {
	if m.number != 0 {
		delete(b.byNumber, m.number)
		b.removed = append(b.removed, m.number)
		b.requestDue()
	}
	m.number, m.current = 0, false
}

// end fails the readers of a member. A declined member stays for a while, so that it is not offered again.
func (b *subscriber) end(m *member, err error) {
	b.withdraw(m)
	b.setResult(m, nil)
	m.err, m.keepUntil = err, time.Now().Add(declinedTime)
	m.wakeReaders()
	if err != errDeclined {
		delete(b.byKey, m.memberKey)
	}
}

// sweep drops the members that are no longer needed, and reports whether any are left.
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

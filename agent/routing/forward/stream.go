package forward

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/replica/subscription"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Errors with which the agent itself ends a subscription RPC that is still working.
var (
	errIdle  = errors.New("the subscription is empty")
	errMoved = errors.New("another server or connection is preferred")
)

// run keeps a subscription open at some server for as long as there are subscribed queries.
func (b *subscriber) run() {
	s := b.store
	for b.proceed() {
		// Each iteration tries the servers in turn. It ends when a server that has accepted the
		// subscription stops serving it.
		began := time.Now()
		err := method.Failover{
			Hold: method.For(sweepInterval), GiveUp: func(last error) error { return last },
			Servers: func() ([]string, error) { return s.Servers.List(), nil },
			Try: func(id string) (bool, error) {
				served, err := b.stream(id)
				b.mu.Lock()
				defer b.mu.Unlock()
				b.failure = err
				if b.ctx.Err() == nil && err != errIdle && err != errMoved && mvcc.CodeOf(err) != mvcc.Unknown {
					s.Servers.Report(id, err)
				}
				return !served, err
			},
			Progress: func() bool {
				b.mu.Lock()
				defer b.mu.Unlock()
				if !b.down {
					b.down = true
					b.wakeAll()
				}
				return false
			},
		}.Run(b.ctx)
		if err != errIdle && time.Since(began) < minBlockingWait {
			_ = Pause(b.ctx)
		}
	}
}

// proceed reports whether [subscriber.run] must continue, which is the case while any query is
// subscribed. After it has returned false, the next new query starts that goroutine again.
func (b *subscriber) proceed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() != nil {
		for _, m := range b.byKey {
			b.end(m, errDeclined)
		}
		clear(b.byKey)
	}
	b.running = b.sweep()
	if !b.running {
		b.added, b.down = nil, false
	}
	return b.running
}

// stream runs the subscription at one server until the RPC fails or the agent ends it. It reports
// whether the server had accepted the subscription.
func (b *subscriber) stream(id string) (served bool, err error) {
	s := b.store
	ctx, cancel := context.WithCancelCause(b.ctx)
	var streamID [16]byte
	_, _ = rand.Read(streamID[:])
	accepted, received := make(chan struct{}), make(chan struct{})
	// The first request lists no queries. They are sent once the server has accepted the
	// subscription, so that the cost of a failed attempt does not grow with their number.
	first := rpc.QueryRequest{From: s.ID, Query: method.Subscribe.Request((&subscription.Request{ID: streamID}).Encode())}
	first.Progress = b.noteProgress
	go func() {
		defer close(received)
		var batch subscription.Batch
		cancel(s.Calls.Query(ctx, id, &first, func(r rpc.Reply) error {
			if err := batch.Add(r.Body, b.maxBytes()); err != nil || r.More {
				return err
			}
			events, err := batch.End()
			if err != nil {
				return err
			}
			if !served {
				served = true
				close(accepted)
			}
			return b.receive(id, events, r.Meta)
		}))
	}()
	cancel(b.sendRequests(ctx, id, streamID, accepted))
	<-received
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range b.byNumber {
		m.number, m.current = 0, false
		b.added = append(b.added, m)
	}
	clear(b.byNumber)
	b.removed = nil
	return served, context.Cause(ctx)
}

// sendRequests tells the server which queries were added or removed, one request at a time. It
// returns when the stream should end.
func (b *subscriber) sendRequests(ctx context.Context, id string, streamID [16]byte, accepted <-chan struct{}) error {
	s := b.store
	limit := func() time.Duration { return s.Scale(s.attemptTimeout(mvcc.ReadOptions{}, 0)) }
	select {
	case <-accepted:
	case <-ctx.Done():
		return nil
	case <-time.After(limit()):
		return context.DeadlineExceeded
	}
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	for preferred := time.Now(); ; {
		if r := b.nextRequest(); r != nil {
			r.ID = streamID
			if err := b.send(ctx, id, r, limit()); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-b.wake:
		case <-b.renew:
			return errMoved
		case now := <-sweep.C:
			b.mu.Lock()
			needed := b.sweep()
			b.mu.Unlock()
			switch {
			case !needed:
				return errIdle
			case s.Servers.prefers(id):
				preferred = now
			case now.Sub(preferred) > moveDelay:
				return errMoved
			}
		}
	}
}

// send sends one request to the server. The server accepts a request only after it has sent its
// current batch, which can take long on a slow link. The request therefore times out only if no part
// of a batch arrives either.
func (b *subscriber) send(ctx context.Context, id string, r *subscription.Request, timeout time.Duration) error {
	request := rpc.QueryRequest{From: b.store.ID, Short: true, Query: method.Resubscribe.Request(r.Encode())}
	limited, idle := rpc.NewIdleTimer(ctx, timeout)
	b.requestTimer.Store(idle)
	defer b.requestTimer.Store(nil)
	return idle.Stop(b.store.Calls.Query(limited, id, &request, func(rpc.Reply) error { return nil }))
}

// noteProgress is called whenever a part of a batch arrives.
func (b *subscriber) noteProgress() {
	b.arrivals.Add(1)
	if idle := b.requestTimer.Load(); idle != nil {
		idle.Restart()
	}
}

// nextRequest returns the next request to send to the server, or nil if there is nothing to send.
func (b *subscriber) nextRequest() *subscription.Request {
	b.mu.Lock()
	added := slices.DeleteFunc(b.added, func(m *member) bool { return m.err != nil })
	r := &subscription.Request{Serial: b.sent + 1, Remove: b.removed}
	b.added, b.removed = nil, nil
	if len(added)+len(r.Remove) == 0 && b.wanted <= b.confirmed {
		b.mu.Unlock()
		return nil
	}
	b.sent = r.Serial
	b.mu.Unlock()
	for _, m := range added {
		r.Add = append(r.Add, b.offer(m))
	}
	return r
}

// offer assigns a subscribed query its number at the current server, and returns the query to send
// there. If the agent has cached the response to an earlier read of the query, the subscription
// starts from that response, so that the server need not send the result again.
func (b *subscriber) offer(m *member) subscription.Query {
	var base *subscription.Result
	if earlier := b.store.lastResponse(m.q, []byte(m.query), m.token); earlier != nil && !m.offered {
		base, _, _ = subscription.Diff(&subscription.Result{}, earlier.value)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !m.offered {
		m.offered = true
		b.setResult(m, base)
	}
	b.numbered++
	m.number, b.byNumber[b.numbered] = b.numbered, m
	q := subscription.Query{Number: m.number, Token: m.token, Query: []byte(m.query)}
	if m.result != nil {
		q.Have = m.result.Checksum
	}
	return q
}

// receive applies a batch of events from a server. It returns errMoved if the server lags, and
// another one should be tried.
func (b *subscriber) receive(id string, events []subscription.Event, status mvcc.Meta) error {
	s := b.store
	lagging := s.lags(status)
	if lagging {
		s.Servers.setLagging(id, s.Scale(minAvoidTime))
	} else {
		s.Servers.Served(id)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status, b.down = status, false
	for _, e := range events {
		m := b.byNumber[e.Number]
		switch {
		case e.Kind == subscription.Confirmed:
			b.confirmed, b.confirmedIndex = max(b.confirmed, e.Number), e.Index
			close(b.confirmation)
			b.confirmation = make(chan struct{})
		case m == nil: // the query was unsubscribed meanwhile
		case e.Kind == subscription.Changed:
			b.change(m, e)
		case e.Kind == subscription.Denied && len(e.Parts) == 1:
			m.status = status
			b.end(m, &mvcc.Error{Code: mvcc.Denied, Text: string(e.Parts[0])})
		default:
			b.end(m, errDeclined)
		}
	}
	if !lagging || len(events) > 0 { // only an empty batch is a periodic report of lag
		return nil
	}
	b.lags++
	b.wakeAll()
	if !s.Servers.prefers(id) {
		return errMoved
	}
	return nil
}

// change applies the changed rows in an event to the result of the subscribed query m, and wakes
// the query's readers. The caller must hold b.mu.
func (b *subscriber) change(m *member, e subscription.Event) {
	result := m.result
	for _, difference := range e.Parts {
		var err error
		if result, err = subscription.Patch(result, m.q, difference); err != nil {
			break
		}
	}
	switch {
	case result == nil && m.result != nil: // the patch failed: request the whole result
		b.withdraw(m)
		b.setResult(m, nil)
		b.added = append(b.added, m)
		return
	case result == nil:
		b.end(m, errDeclined)
		return
	}
	before, differs := b.bytes, (m.result != nil && result.Checksum != m.result.Checksum) || e.Filtered != m.event.Filtered
	if b.setResult(m, result); b.bytes > b.maxBytes() && b.bytes > before {
		b.end(m, errDeclined)
		return
	}
	if (m.event.Kind != 0 && differs && (e.Changed == m.event.Changed || (e.Changed > m.event.Changed && e.Changed <= m.confirmedIndex))) ||
		(e.Changed == m.newest && result.Checksum != m.newestSum) {
		m.revisions++
	}
	if differ(m.status.Generation, b.status.Generation) { // indexes of different generations are unrelated
		m.revisions, m.newest, m.confirmedIndex = m.revisions+1, 0, 0
	}
	if e.Changed >= m.newest {
		m.newest, m.newestSum = e.Changed, result.Checksum
	}
	e.Parts = nil
	m.event, m.status, m.current = e, b.status, true
	m.wakeReaders()
}

// maxBytes returns the limit on the total encoded size of the subscription's results.
func (b *subscriber) maxBytes() int {
	return int(min(maxSubscribedBytes, b.store.Caches.Capacity()/subscribedShare))
}

package remote

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/coalesce"
	"github.com/muster-sd/muster/kv/mvcc"
)

// pollKey identifies blocking queries that differ only in their wait time. The options include
// the datacenter and the token.
type pollKey struct {
	options mvcc.ReadOptions
	query   string
}

// poll is one remote blocking query on behalf of all callers with the same key.
type poll struct {
	callers int // guarded by Router.mu
	cancel  context.CancelFunc
	// current reads the result without waiting.
	current coalesce.Group[*response]

	done   chan struct{} // closed once result and err are set
	result *response
	err    error
}

// share sends a read, and merges identical blocking queries. Other reads are not merged, because
// waiting for the next shared request would cost a second WAN round trip.
func (r *Router) share(ctx context.Context, req request) (*response, error) {
	if r == nil || req.options.Index == 0 {
		return r.fetch(ctx, req)
	}
	key := pollKey{req.options, string(req.body)}
	key.options.Wait = 0
	p, started := r.join(key, req)
	if p == nil {
		return r.fetch(ctx, req)
	}
	defer r.leave(key, p)
	timer := time.NewTimer(req.options.Wait)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-timer.C:
	case <-p.done:
		// The reply may have been in transit when this caller joined, which a consistent read
		// cannot accept.
		if started || p.err != nil || req.options.Mode != mvcc.Consistent {
			return p.result, p.err
		}
	}
	return p.current.Do(ctx)
}

// join adds a caller to a poll. It starts one if necessary, unless the request has no wait time.
func (r *Router) join(key pollKey, req request) (p *poll, started bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p = r.polls[key]; p != nil {
		p.callers++
		return p, false
	}
	if req.options.Wait <= 0 {
		return nil, false
	}
	ctx, cancel := context.WithCancel(context.Background())
	p = &poll{callers: 1, cancel: cancel, done: make(chan struct{})}
	p.current.Ask = r.currentResult(req)
	r.polls[key] = p
	req.options.Wait = sharedWait
	go func() {
		p.result, p.err = r.fetch(ctx, req)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.remove(key, p)
		close(p.done)
	}()
	return p, true
}

// currentResult returns a function that sends req without a wait time. It briefly reuses the
// result, which is safe because a change would end the poll. Calls must not be concurrent.
func (r *Router) currentResult(req request) func(context.Context) (*response, error) {
	req.options.Wait = 0
	var last *response
	var fetched time.Time
	return func(ctx context.Context) (*response, error) {
		if last == nil || req.options.Mode == mvcc.Consistent || time.Since(fetched) > unchangedTTL {
			got, err := r.fetch(ctx, req)
			if err != nil {
				return nil, err
			}
			last, fetched = got, time.Now()
		}
		return last, nil
	}
}

func (r *Router) leave(key pollKey, p *poll) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.callers--
	if p.callers == 0 {
		r.remove(key, p)
	}
}

// remove ends a poll. r.mu must be held.
func (r *Router) remove(key pollKey, p *poll) {
	p.cancel()
	if r.polls[key] == p {
		delete(r.polls, key)
	}
}

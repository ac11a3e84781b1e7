package remote

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/mvcc"
)

// pollKey identifies blocking queries that differ only in their wait time. The options include
// the datacenter and the token.
type pollKey struct {
	options mvcc.ReadOptions
	query   string
	sharing rpc.Sharing
}

// poll is a blocking query to another datacenter that several callers share, because their requests
// differ only in the wait time. Each caller's wait time has random jitter, so the shared query
// waits very long, and each caller keeps its own timer.
type poll struct {
	callers int // guarded by Router.mu
	cancel  context.CancelFunc
	// current fetches the result without blocking, for callers whose own wait time has elapsed.
	current coalesce.Group[*response]

	done   chan struct{} // closed once result and err are set
	result *response
	err    error
}

// share sends a read. Identical blocking queries share one remote query. Non-blocking reads are not
// shared, because a caller would have to wait for the next shared request, which costs a second WAN
// round trip.
func (r *Router) share(ctx context.Context, req request) (*response, error) {
	if req.options.Index == 0 {
		return r.fetch(ctx, req)
	}
	key := pollKey{req.options, string(req.body), req.sharing}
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
		// The reply may already have been in transit when this caller joined the shared query. It
		// could then be older than the caller's request, so a consistent read must fetch the result
		// again.
		if started || p.err != nil || req.options.Mode != mvcc.Consistent {
			return p.result, p.err
		}
	}
	return p.current.Do(ctx)
}

// join adds a caller to the shared blocking query with the given key, and starts that query if it
// is not running. It returns nil instead of starting one for a request without a wait time.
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

// currentResult returns a function that sends req without a wait time. The function reuses its
// result for unchangedTTL, which is safe because any change would end the shared blocking query. It
// must not be called concurrently.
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

// remove cancels a shared blocking query, and removes it from the Router. The caller must hold
// r.mu.
func (r *Router) remove(key pollKey, p *poll) {
	p.cancel()
	if r.polls[key] == p {
		delete(r.polls, key)
	}
}

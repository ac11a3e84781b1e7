package api

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/kv/mvcc"
)

// errNotRevalidated rejects a cached result that Cache-Control rules out.
var errNotRevalidated = &mvcc.Error{Code: mvcc.NoLeader, Text: textNoLeader + ": Cache-Control does not allow the cached result"}

// fallbackReader serves ?cached in the local datacenter. It prefers the leader's result to a stale one,
// which a client agent can take from its discovery cache.
type fallbackReader struct {
	store   Reader
	control cacheControl
	outage  *leaderOutage
}

// Read evaluates a query.
func (r fallbackReader) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if o.Index > 0 { // a client agent can then follow the result in its subscription
		o.Mode = mvcc.Stale
	}
	if r.control.fresh && r.control.maxStale == 0 {
		value, meta, err := r.store.Read(ctx, o, q)
		if err == nil && meta.Cached {
			return nil, meta, errNotRevalidated
		}
		return value, meta, err
	}
	if o.Mode != mvcc.Stale && !r.outage.active() {
		if value, meta, err := r.askLeader(ctx, o, q); err != errFallBack {
			return value, meta, err
		}
	}
	o.Mode = mvcc.Stale
	if bound := r.control.maxStale; bound > 0 && (o.MaxStale <= 0 || bound < o.MaxStale) {
		o.MaxStale = bound
	}
	value, meta, err := r.store.Read(ctx, o, q)
	if err == nil && meta.KnownLeader {
		r.outage.sawLeader()
	}
	return value, meta, err
}

var errFallBack = errors.New("the leader has no result")

// askLeader makes a default read. It returns errFallBack if a stale read may do better.
func (r fallbackReader) askLeader(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	limited, cancel := context.WithTimeout(ctx, fallbackDelay)
	defer cancel()
	value, meta, err := r.store.Read(limited, o, q)
	if err == nil || ctx.Err() != nil {
		return value, meta, err
	}
	switch mvcc.CodeOf(err) {
	case mvcc.Denied, mvcc.Invalid, mvcc.TooLarge, mvcc.NoPath:
		return nil, meta, err
	case mvcc.Incomplete, mvcc.RetryElsewhere, mvcc.RetryLater: // the leader responds, and may serve other requests
	default:
		r.outage.begin()
	}
	return nil, meta, errFallBack
}

// leaderOutage remembers that the leader has failed a read, so that later ones do not wait for it.
type leaderOutage struct{ since atomic.Pointer[time.Time] }

func (l *leaderOutage) begin()       { l.since.Store(new(time.Now())) }
func (l *leaderOutage) active() bool { return l.since.Load() != nil }

// sawLeader ends an outage that has lasted for minOutage.
func (l *leaderOutage) sawLeader() {
	if since := l.since.Load(); since != nil && time.Since(*since) >= minOutage {
		l.since.CompareAndSwap(since, nil)
	}
}

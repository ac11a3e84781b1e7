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

// withFallback applies discovery_fallback_max_stale to a reader, if it covers the request.
func (c *call) withFallback(from Reader, o mvcc.ReadOptions) Reader {
	switch {
	case !c.fallsBack:
		return from
	case c.isRemote() || o.Past.Asked(): // their errors say nothing about the local leader
		return fallbackReader{store: from, outage: new(leaderOutage)}
	}
	return fallbackReader{store: from, outage: &c.h.outage}
}

// noteWrite ends an outage if the local leader has accepted a write, which the caller's next read must see.
func (c *call) noteWrite(datacenter string, err error) {
	if err == nil && !mvcc.IsRemote(datacenter, c.h.Config.Datacenter) {
		c.h.outage.end()
	}
}

// readerFunc adapts a function to [Reader].
type readerFunc func(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error)

// Read calls f.
func (f readerFunc) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return f(ctx, o, q)
}

// fallbackReader serves ?cached in the local datacenter, and discovery_fallback_max_stale. It prefers the
// leader's result to a stale one, which a client agent can take from its discovery cache.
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
	if r.control.revalidate && r.control.maxStale == 0 {
		value, meta, err := r.store.Read(ctx, o, q)
		if err == nil && meta.Cached {
			return nil, meta, errNotRevalidated
		}
		return value, meta, err
	}
	skipped := o.Mode != mvcc.Stale && r.outage.active()
	if o.Mode != mvcc.Stale && !skipped {
		if value, meta, err := r.askLeader(ctx, o, q); err != errFallBack {
			return value, meta, err
		}
	}
	stale := o
	stale.Mode = mvcc.Stale
	if bound := r.control.maxStale; bound > 0 && (o.MaxStale <= 0 || bound < o.MaxStale) {
		stale.MaxStale = bound
	}
	value, meta, err := r.store.Read(ctx, stale, q)
	// The outage may have ended long ago, so the read that notices it must not be stale either.
	if err == nil && meta.KnownLeader && r.outage.sawLeader() && skipped {
		if value, meta, err := r.askLeader(ctx, o, q); err != errFallBack {
			return value, meta, err
		}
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
	case mvcc.Denied:
		if meta.Held == 0 { // otherwise a restore has undone the token, which keeps its cached results
			return nil, meta, err
		}
	case mvcc.Invalid, mvcc.TooLarge, mvcc.NoPath:
		return nil, meta, err
	case mvcc.Incomplete, mvcc.Unreachable, mvcc.RetryElsewhere, mvcc.RetryLater: // the leader responds, and may serve other requests
	default:
		r.outage.begin()
	}
	return nil, meta, errFallBack
}

// leaderOutage remembers that the leader has failed a read, so that later ones do not wait for it.
type leaderOutage struct{ since atomic.Pointer[time.Time] }

func (l *leaderOutage) begin()       { l.since.Store(new(time.Now())) }
func (l *leaderOutage) active() bool { return l.since.Load() != nil }

func (l *leaderOutage) end() { l.since.Store(nil) }

// sawLeader ends an outage that has lasted for minOutage, and reports whether none is left.
func (l *leaderOutage) sawLeader() bool {
	if since := l.since.Load(); since != nil && time.Since(*since) >= minOutage {
		l.since.CompareAndSwap(since, nil)
	}
	return !l.active()
}

package api

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// errNotRevalidated is returned if only a cached result is available, but the request's
// Cache-Control header demands a fresh result.
var errNotRevalidated = &mvcc.Error{Code: mvcc.NoLeader, Text: textNoLeader + ": Cache-Control does not allow the cached result"}

// withFallback wraps from in a [fallbackReader] if the setting discovery_fallback_max_stale applies
// to the request. Otherwise it returns from.
func (c *call) withFallback(from apitype.Reader, o mvcc.ReadOptions) apitype.Reader {
	switch {
	case !c.fallsBack:
		return from
	case c.isRemote() || o.AsOf.Asked():
		// This is a read from another datacenter or of a past state. Its failure does not show that
		// the local leader is down, so it must not make other requests skip the leader. Give it its
		// own record of outages.
		return fallbackReader{store: from, outage: new(leaderOutage)}
	}
	return fallbackReader{store: from, outage: &c.h.outage}
}

// despiteRateLimit wraps from, so that a read that a rate limit rejects gets its result from the
// discovery cache. The result must be current, because the servers are not down.
func (c *call) despiteRateLimit(from apitype.Reader) apitype.Reader {
	if c.h.Cache == nil || c.control.revalidate {
		return from
	}
	return readerFunc(func(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
		value, meta, err := from.Read(ctx, o, q)
		if code := mvcc.CodeOf(err); o.Index > 0 || (code != mvcc.RetryElsewhere && code != mvcc.RetryLater) {
			return value, meta, err
		}
		o.Mode = mvcc.Stale
		if cached, cachedMeta, cacheErr := c.h.Cache.Read(ctx, o, q); cacheErr == nil && !cachedMeta.Cached {
			return cached, cachedMeta, nil
		}
		return value, meta, err
	})
}

// noteWrite ends a recorded leader outage if a write in the local datacenter has succeeded. During
// an outage, reads skip the leader and may be stale, but the caller's next read must see this
// write.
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

// fallbackReader asks the leader first, and falls back to a stale read if the leader fails. A
// client agent can serve the stale read from its discovery cache. fallbackReader implements ?cached
// in the local datacenter, and the setting discovery_fallback_max_stale.
//
// While the leader responds, such a read is linearizable. After one read at the leader has failed,
// later reads skip the leader, because each would otherwise wait for its own timeout. See
// [leaderOutage].
type fallbackReader struct {
	store   apitype.Reader
	control cacheControl
	outage  *leaderOutage
}

// Read evaluates a query at the leader, and falls back to a stale read if the leader fails and the
// request's Cache-Control header allows that.
func (r fallbackReader) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	// Blocking queries are always stale reads, even while the leader works. A client agent can then
	// serve them from its subscription to the result, and they stay spread over all servers instead
	// of gathering at the leader.
	if o.Index > 0 {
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
	// This read skipped the leader because of an outage, but the stale result shows that there is a
	// leader again. The outage may have ended long ago, so ask the leader instead of returning the
	// stale result.
	if err == nil && meta.KnownLeader && r.outage.sawLeader() && skipped {
		if value, meta, err := r.askLeader(ctx, o, q); err != errFallBack {
			return value, meta, err
		}
	}
	return value, meta, err
}

var errFallBack = errors.New("the leader has no result")

// askLeader reads from the leader, and waits at most fallbackDelay. It returns errFallBack if the
// read has failed but a stale read might succeed.
func (r fallbackReader) askLeader(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	limited, cancel := context.WithTimeout(ctx, fallbackDelay)
	defer cancel()
	value, meta, err := r.store.Read(limited, o, q)
	if err == nil || ctx.Err() != nil {
		return value, meta, err
	}
	switch mvcc.CodeOf(err) {
	case mvcc.Denied:
		// A denial is normally final. The exception is a token whose creation a snapshot restore
		// has undone, for which meta.Held is positive. Such a token keeps its cached results, so
		// the read falls back to them.
		if meta.HeldInstances == 0 {
			return nil, meta, err
		}
	case mvcc.Invalid, mvcc.TooLarge, mvcc.NoPath:
		return nil, meta, err
	case mvcc.Incomplete, mvcc.Unreachable, mvcc.RetryElsewhere, mvcc.RetryLater:
		// Fall back to a stale read, but do not make later reads skip the leader. After these
		// errors, such as a rate limit, the leader still responds and may serve other requests.
	default:
		r.outage.begin()
	}
	return nil, meta, errFallBack
}

// leaderOutage records that a read from the leader has failed, so that later reads do not wait for
// the leader too.
type leaderOutage struct{ since atomic.Pointer[time.Time] }

func (l *leaderOutage) begin()       { l.since.Store(new(time.Now())) }
func (l *leaderOutage) active() bool { return l.since.Load() != nil }

func (l *leaderOutage) end() { l.since.Store(nil) }

// sawLeader is called when a stale result reports a known leader. It ends the outage if the outage
// has lasted at least minOutage. It returns true if no outage is active afterwards.
func (l *leaderOutage) sawLeader() bool {
	if since := l.since.Load(); since != nil && time.Since(*since) >= minOutage {
		l.since.CompareAndSwap(since, nil)
	}
	return !l.active()
}

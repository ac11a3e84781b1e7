package clientcache

import (
	"context"
	"errors"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// errSlow marks an entry whose servers have not responded within fallbackDelay.
var errSlow = &mvcc.Error{Code: mvcc.NoLeader, Text: "no server has responded in time"}

// errAskServers means that the cache entry cannot answer a read, so the caller should send the read
// to the servers.
var errAskServers = errors.New("the cache cannot answer")

// Read serves a read that accepts stale data from the cache, and keeps its result up to date from
// then on. It sends other reads to the servers, like [Cache.ReadThrough].
func (c *Cache) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return c.withSubstitute(o, q, func(q any) (any, mvcc.Meta, error) { return c.read(ctx, o, q) })
}

func (c *Cache) read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if o.Mode != mvcc.Stale || o.Index > 0 {
		return c.readThrough(ctx, c.from, o, q)
	}
	key, ok := c.keyOf(o, q)
	if !ok {
		return c.readUnlessRevoked(ctx, c.from, o, q)
	}
	a, refreshed, err := c.lookUp(ctx, key, q, o.MaxStale)
	if err == errAskServers {
		return c.readThrough(ctx, c.from, o, q)
	}
	if !refreshed && !a.meta.Cached && isVolatile(a.value) {
		if value, meta, err := c.readThrough(ctx, c.from, o, q); err == nil || isFinal(err) {
			return value, meta, err
		}
		a.meta.Cached = true
	}
	return a.value, a.meta, err
}

// TryRead returns the result that [Cache.Read] would return, if the cache has a current result for
// a stale read. It never waits for a server. Otherwise it has no effect and returns false.
func (c *Cache) TryRead(o mvcc.ReadOptions, q any) (value any, meta mvcc.Meta, ok bool) {
	if o.Mode != mvcc.Stale || o.Index > 0 {
		return nil, meta, false
	}
	key, _ := c.keyOf(o, q)
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil || e.phase != current || e.err != nil || e.exceeds(o.MaxStale) || isVolatile(e.served().value) {
		return nil, meta, false
	}
	e.follow(q, o.MaxStale)
	a := e.served()
	return a.value, a.meta, true
}

// lookUp returns the cached result for key, and creates its entry if necessary. It reports whether
// it had to wait for a server to refresh the entry. bound is the maximum age that the caller
// accepts, or zero.
func (c *Cache) lookUp(ctx context.Context, key entryKey, q any, bound time.Duration) (_ answer, refreshed bool, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.find(key)
	if e == nil {
		if e = c.create(key, q); e == nil {
			return answer{}, false, errAskServers
		}
	}
	e.follow(q, bound)
	for ; e.phase != current && e.err == nil; refreshed = true {
		var slow <-chan time.Time
		// Use the cached result if the server is slow. Keep waiting, however, for the entry with a
		// token's permissions. Falling back to cached permissions would apply the ACL down policy,
		// and a slow server must not trigger that policy.
		if e != e.owner.grants && c.checkUnconfirmed(e, bound, false) == nil {
			slow = time.After(fallbackDelay)
		}
		switch {
		case c.awaitRefresh(ctx, e, slow):
		case ctx.Err() != nil:
			return answer{}, true, ctx.Err()
		case e.phase != current && e.err == nil:
			e.err = errSlow
		}
	}
	switch {
	case e.err == errEvicted, e.phase == current && e.exceeds(bound):
		return answer{}, refreshed, errAskServers
	case e.phase == current:
		return e.served(), refreshed, nil
	}
	a, err := c.fallback(e, bound, e.followed())
	return a, refreshed, err
}

// follow records a stale read of q, whose caller accepts results up to the given age. The cache
// then keeps the entry up to date with a blocking query.
func (e *entry) follow(q any, bound time.Duration) {
	e.bound, e.inDNS = bound, state.IsDiscovery(q)
	e.use(true)
}

// exceeds reports whether the entry's result is older than bound. A bound of zero is no limit.
func (e *entry) exceeds(bound time.Duration) bool { return bound > 0 && e.age() > bound }

// use records a read of the entry. If the read accepts stale data, an idle entry is refreshed, and
// is kept up to date by a blocking query again.
func (e *entry) use(acceptsStale bool) {
	e.used = time.Now()
	if acceptsStale {
		e.lastStaleRead = e.used
		if e.phase == resting {
			e.phase, e.err = due, nil
			e.interrupt()
		}
	}
}

// acceptsStale reports whether a read accepts stale data, either from the start or as a fallback if
// the leader fails.
func acceptsStale(o mvcc.ReadOptions) bool { return o.Mode == mvcc.Stale || o.MaxStale > 0 }

// ReadThrough sends a read to the servers, and caches the result if it is a discovery read.
//
// A stale discovery read also gets the instances that the servers may have lost (held instances).
// If the servers fail, it gets the cached result.
//
// A discovery read in the default consistency mode fails for as long as the cache adds such lost
// instances to its result. If such a read is denied, and Held in the returned metadata is not zero,
// the same read would succeed if it accepted stale data.
func (c *Cache) ReadThrough(ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	return c.withSubstitute(o, q, func(q any) (any, mvcc.Meta, error) { return c.readThrough(ctx, from, o, q) })
}

func (c *Cache) readThrough(ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	if state.IsDiscovery(q) && o.Mode != mvcc.Consistent && !o.AsOf.Asked() {
		if key, ok := c.keyOf(o, q); ok && key.datacenter == "" && c.enabled() {
			a, err := c.discover(ctx, from, o, key, q)
			return a.value, a.meta, err
		}
	}
	value, meta, err := c.readUnlessRevoked(ctx, from, o, q)
	// The token may have been revoked while this agent was down. Activate the token's entries that
	// were loaded from the cache file, so that their refresh detects the revocation.
	if mvcc.CodeOf(err) == mvcc.Denied {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.claim(o.Token)
	}
	return value, meta, err
}

func (c *Cache) enabled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.maxAge > 0
}

// discover implements [Cache.ReadThrough] for a discovery read.
func (c *Cache) discover(ctx context.Context, from Reader, o mvcc.ReadOptions, key entryKey, q any) (answer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	end, limited := time.Now().Add(o.Wait), ctx
	if e := c.find(key); e != nil {
		e.owner.presented = time.Now()
		if e.use(acceptsStale(o)); o.Mode == mvcc.Stale {
			if a, err := c.answerLocally(ctx, e, o, end); err != errAskServers {
				return a, err
			}
			o.Wait = max(0, time.Until(end))
			if o.Index == 0 && c.checkUnconfirmed(e, o.MaxStale, false) == nil {
				var cancel context.CancelFunc
				limited, cancel = context.WithTimeout(ctx, fallbackDelay)
				defer cancel()
			}
		}
	}
	r := c.ask(limited, from, o, q)
	if ctx.Err() != nil {
		return r.answer, ctx.Err()
	}
	if r.err != nil && limited.Err() != nil {
		r.err = errSlow
	}
	e, err := c.observe(ctx, key, q, o, r)
	switch {
	case e == nil:
		return r.answer, err
	case o.Mode != mvcc.Stale && e.err != nil:
		return answer{meta: mvcc.Meta{HeldInstances: e.served().meta.HeldInstances}}, e.err
	case o.Mode != mvcc.Stale && e.hold != nil:
		return answer{}, errHeld
	case o.Mode != mvcc.Stale: // the cache no longer adds lost instances, so read again
		r = c.ask(ctx, from, mvcc.ReadOptions{Token: o.Token}, q)
		return r.answer, r.err
	}
	a, localErr := c.answerLocally(ctx, e, o, end)
	switch {
	case localErr != errAskServers:
		return a, localErr
	case e.err == nil && !e.suspect && !(o.MaxStale > 0 && e.age() > o.MaxStale): // the entry is newer than the response
		return e.served(), nil
	}
	return answer{}, err
}

// observe updates the cache with r, the servers' response to a read that a client has made through
// [Cache.ReadThrough]. If the client may get that response as it is, both results are nil.
// Otherwise observe returns the reason, and the entry that may serve the read instead, if there is
// one.
func (c *Cache) observe(ctx context.Context, key entryKey, q any, o mvcc.ReadOptions, r outcome) (*entry, error) {
	e := c.find(key)
	if e == nil {
		if err := c.checkFirst(q, r); err != nil || !r.isWorthKeeping() {
			return nil, err
		}
		if e = c.create(key, q); e == nil {
			return nil, nil
		}
		e.owner.presented = time.Now()
	}
	e.use(acceptsStale(o))
	if err := e.failoverError(r); err != nil {
		if o.Mode != mvcc.Stale {
			return nil, err
		}
		e.fail(err)
		return e, err
	}
	switch outdated := r.err == nil && (e.newerThan(r.meta) || e.mayLackReleased(r.meta)); {
	case r.err != nil && !isFinal(r.err):
		if o.Mode != mvcc.Stale || !isOutage(r.err) {
			return nil, r.err
		}
		e.fail(r.err)
		return e, r.err
	case outdated && e.phase == current:
		return e, errBehind
	case r.err == nil && e.phase == current && e.hold == nil && r.meta.Generation == e.meta.Generation:
		// Only the entry's own blocking query may replace a current result, because this response
		// could be older than that result. Here the response can only confirm the entry, or cause a
		// refresh.
		if e.missesFailover(r) {
			e.fail(nil)
		} else if r.meta.Index == e.meta.Index && r.meta.LastContact <= e.meta.LastContact+rpc.MaxLag {
			e.confirmed = time.Now().Add(min(0, e.meta.LastContact-r.meta.LastContact))
		}
		return nil, nil
	}
	switch held, err := c.applyResponse(ctx, e, r); {
	case e.removed && !held:
		return nil, r.err
	case err != nil:
		return e, err
	case held:
		return e, errHeld
	}
	return nil, nil
}

// isOutage reports whether an error concerns the servers and not the request.
func isOutage(err error) bool { return rpc.TryElsewhere(err) || err == ErrUnsure }

// answerLocally serves a stale read from the cache if the entry has instances that the servers may
// have lost, or if its last refresh failed. A blocking query waits for a change until the given
// deadline. answerLocally returns errAskServers if the entry cannot serve the read.
func (c *Cache) answerLocally(ctx context.Context, e *entry, o mvcc.ReadOptions, end time.Time) (answer, error) {
	if e.err == nil && (e.hold == nil || e.loaded) {
		return answer{}, errAskServers
	}
	wait := time.Until(end)
	// Limit how long the query blocks. If the cache stops adding a lost instance between two
	// requests of a client, the index may stay the same, and the client would not see the change
	// until its query times out.
	if e.hold != nil {
		if wait = min(wait, heldWait); e.served().meta.Index < o.Index {
			// The client's index is higher than the result's. Still wait briefly, because some
			// clients never lower their index, and would poll in a tight loop.
			wait = min(wait, followRetry)
		}
	}
	before, limit, waiting := e.served().meta, time.After(wait), o.Index > 0
	for {
		a, err := e.served(), error(nil)
		if e.err != nil {
			a, err = c.fallback(e, o.MaxStale, false)
		}
		switch {
		case err != nil, e.suspect:
			return answer{}, errAskServers
		case !waiting, e.hold == nil && e.err == nil, a.meta.HeldInstances != before.HeldInstances, a.meta.Index > o.Index:
			return a, nil
		}
		if waiting = c.awaitRefresh(ctx, e, limit); ctx.Err() != nil {
			return answer{}, ctx.Err()
		}
	}
}

// fallback returns an entry's cached result, marked as stale, while no server confirms it. If that
// result must not be served, for example because it has no available instance, it returns an error,
// which is normally that of the entry's last refresh.
func (t *table) fallback(e *entry, bound time.Duration, followed bool) (answer, error) {
	if err := t.checkUnconfirmed(e, bound, followed); err == errAskServers {
		return answer{}, e.err
	} else if err != nil {
		return answer{}, err
	}
	a := e.served()
	a.meta.Mode, a.meta.LastContact, a.meta.KnownLeader, a.meta.Cached = mvcc.Stale, e.age(), false, true
	return a, nil
}

// checkUnconfirmed returns nil if an entry's result may be served although no server confirms it.
// The parameter bound is the maximum age that the caller accepts, or zero. The parameter followed
// is true if a blocking query kept the result up to date for [Cache.Read] until the outage. The ACL
// down policy does not apply to such a result.
//
// An empty result is not served, because the servers may have lost data. The exceptions are results
// from other datacenters, lists that ACLs have emptied, and all results if discovery_cache_max_age
// is 0.
func (t *table) checkUnconfirmed(e *entry, bound time.Duration, followed bool) error {
	switch age := e.age(); {
	case e.removed, e.value == nil, e.suspect, e.loaded && age > t.maxAge:
		return errAskServers
	case t.maxAge > 0 && e.key.datacenter == "" && FindsNone(e.served().value) && !e.served().hidesAllServices():
		return errAskServers // empty results are served only for other datacenters
	case bound > 0 && age > bound:
		return &mvcc.Error{Code: mvcc.NoLeader, Text: "no server can be reached, and the cached result is " + age.Round(time.Second).String() + " old"}
	}
	return t.checkOwner(e, followed)
}

// isVolatile reports whether a result can change without waking a blocking query, as a prepared
// query's result from another datacenter can. The cache serves such a result only if the servers
// fail.
func isVolatile(value any) bool {
	found, _ := value.(*prepared.Found)
	return found != nil && found.Volatile
}

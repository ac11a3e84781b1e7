package clientcache

import (
	"context"
	"math/rand/v2"
	"reflect"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// outcome is a server's response: a result or an error. The metadata is also set if the error is a
// denial.
type outcome struct {
	answer
	err error
}

var errBehind = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader: the server that responds has older data than this agent"}

// maintain keeps an entry up to date until it is removed.
func (c *Cache) maintain(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !e.removed && c.ctx.Err() == nil {
		if c.expired(e) {
			c.count.Forgotten.Add(1)
			break
		}
		ctx, cancel := context.WithCancel(c.ctx)
		e.interrupt = cancel
		if c.follows(e) {
			c.follow(ctx, e)
		} else {
			c.rest(ctx, e)
		}
		cancel()
	}
	c.remove(e, errEvicted)
}

// follows reports whether the entry must be kept up to date with a blocking query, as opposed to
// being refreshed only occasionally because it is idle.
func (t *table) follows(e *entry) bool {
	return e.value == nil || e.hold != nil || e.suspect || time.Since(e.lastStaleRead) <= followFor || (e.isNeededGrants() && t.maxAge > 0)
}

// rest sleeps for about revalidateInterval, and then refreshes an idle entry once, without a
// blocking query.
func (c *Cache) rest(ctx context.Context, e *entry) {
	e.phase = resting
	slept := c.sleep(ctx, revalidateInterval-rand.N(revalidateInterval/10))
	e.phase = due
	if slept && !c.expired(e) && time.Since(e.confirmed) > revalidateInterval/2 {
		_ = c.refresh(ctx, e, e.options())
	}
}

// follow refreshes an entry once. If the entry is current, it does so with a blocking query that
// waits for a change. Otherwise it fetches the result without waiting.
func (c *Cache) follow(ctx context.Context, e *entry) {
	o := e.options()
	if !e.loaded && !e.suspect && (e.followed() || time.Since(e.confirmed) < fallbackDelay) {
		// A read with an index can share the agent's subscription RPC. A read without an index
		// would need its own RPC, and could also be sent to a second server.
		o.Index = e.meta.Index
	}
	if e.phase == current {
		o.Wait = c.waitFor(e)
	}
	switch err := c.refresh(ctx, e, o); {
	case e.removed, ctx.Err() != nil:
	case err == nil:
		e.phase = current
	case isMissingToken(err) && e != e.owner.grants:
		// The servers have lost the token and deny every request, so retry only rarely. If they
		// accept the token again, the cache entry that watches its permissions notices that, and
		// interrupts this sleep.
		c.sleep(ctx, c.scaled(unknownTokenRetry))
	default:
		c.sleep(ctx, c.scaled(followRetry))
	}
}

func (e *entry) options() mvcc.ReadOptions {
	return mvcc.ReadOptions{Token: e.key.token, Datacenter: e.key.datacenter, Mode: mvcc.Stale}
}

// waitFor returns the wait time of an entry's blocking query. If a reader has limited the age of
// the result, the wait time is at most half that limit. A server then confirms the result before it
// becomes too old for the reader.
func (t *table) waitFor(e *entry) time.Duration {
	wait, volatile := followWait, isVolatile(e.value)
	if volatile || IsEmpty(e.value) {
		wait = emptyIdleTimeout
	}
	if e.bound > 0 {
		wait = min(wait, max(e.bound/2, minFollowWait))
	}
	if t.servers.Subscribed && e.key.datacenter == "" && !volatile {
		// Align the timeouts of all entries' blocking queries, so that they end together and one
		// request confirms all entries.
		wait -= time.Since(t.began) % wait
	}
	// The server lags behind its leader, so ask again soon. The lag counts toward the result's age,
	// on which the ACL down policy depends, and no blocking query returns merely because the server
	// has caught up.
	if e.meta.LastContact > rpc.MaxLag {
		wait = min(wait, laggingFollowWait)
	}
	return wait
}

// refresh reads an entry from the servers.
func (c *Cache) refresh(ctx context.Context, e *entry, o mvcc.ReadOptions) error {
	r := c.ask(ctx, c.from, o, e.q)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.err == nil {
		c.count.Fetched.Add(1)
	} else {
		c.count.Failed.Add(1)
	}
	_, err := c.applyResponse(ctx, e, r)
	return err
}

// ask sends a read to the servers, and records what the response says about their state. It
// releases c.mu during the read. It replaces an outdated response with errBehind.
func (c *Cache) ask(ctx context.Context, from Reader, o mvcc.ReadOptions, q any) (r outcome) {
	before, sent := c.knownStateOf(o.Token), time.Now()
	func() {
		c.mu.Unlock()
		defer c.mu.Lock() // also relock in a panic, which net/http recovers from
		r.value, r.meta, r.err = c.readUnlessRevoked(ctx, from, o, q)
	}()
	switch {
	case mvcc.IsRemote(o.Datacenter, c.config.Datacenter):
	case r.isOutdated(before, c.knownStateOf(o.Token)):
		return outcome{err: errBehind}
	default:
		c.noteState(r.meta, sent)
	}
	return r
}

// sleep releases c.mu and sleeps for d. It returns false if ctx is done first.
func (c *Cache) sleep(ctx context.Context, d time.Duration) bool {
	c.mu.Unlock()
	defer c.mu.Lock()
	return backoff.Sleep(ctx, d)
}

// scaled returns the interval d, lengthened according to the size of the cluster.
func (t *table) scaled(d time.Duration) time.Duration {
	if t.servers.Scaler != nil {
		return t.servers.Scaler.Scale(d)
	}
	return d
}

// applyResponse updates an entry with a response from the servers. It returns an error if the
// response has not replaced the entry's result. The boolean result is true if the response may be
// incomplete: it may lack instances that the cache adds after a loss of data, or has just stopped
// adding. applyResponse may unlock c.mu while it asks the servers about such instances.
func (c *Cache) applyResponse(ctx context.Context, e *entry, r outcome) (held bool, err error) {
	if r.err == nil && !e.newerThan(r.meta) {
		var known confirmationReply
		candidates := c.holdCandidates(e, r.answer)
		if len(candidates) > 0 || e.hold != nil {
			c.awaitGrants(ctx, e.owner)
		}
		if len(candidates) > 0 {
			held, known = true, c.confirm(ctx, mvcc.ReadOptions{Token: e.key.token}, candidates)
		}
		if len(known.confirmations) > 0 || e.mayLackReleased(r.meta) {
			return true, c.updateFromLeader(ctx, e, known)
		}
	}
	err = c.update(e, r, nil)
	return held || e.hold != nil, err
}

// updateFromLeader reads an entry's query again in the default consistency mode, so that the result
// is at least as new as all earlier responses and confirmations. It then updates the entry with
// that result, and with the given confirmations of whether lost instances are up or down.
func (c *Cache) updateFromLeader(ctx context.Context, e *entry, known confirmationReply) error {
	before := e.meta
	switch r := c.ask(ctx, c.from, mvcc.ReadOptions{Token: e.key.token}, e.q); {
	case ctx.Err() != nil:
		return ctx.Err()
	case r.err == nil && e.meta != before && e.mayLackReleased(r.meta): // a newer result has arrived meanwhile
		return e.err
	case r.meta.Generation != known.generation: // the confirmations are from another generation
		return c.update(e, r, nil)
	default:
		return c.update(e, r, known.confirmations)
	}
}

// update applies a response to an entry, together with the servers' confirmations of its held
// instances. The response must not be older than the confirmations. It returns an error if the
// response has not replaced the entry's result.
func (t *table) update(e *entry, r outcome, known confirmations) error {
	defer e.notify()
	if e.value == nil && e.key.datacenter == "" {
		r.err = t.checkFirst(e.q, r)
	}
	if r.err == nil {
		r.err = e.failoverError(r)
	}
	switch {
	case e.removed:
		return e.err
	case r.err == nil && e.newerThan(r.meta):
		r.err = errBehind
	case r.err == nil:
		t.store(e, r.answer, known)
		return nil
	}
	switch {
	case mvcc.CodeOf(r.err) == mvcc.Denied:
		r.err = t.deny(e, r)
	case e.value == nil && !e.isNeededGrants(), isFinal(r.err):
		t.remove(e, r.err)
	}
	e.fail(r.err)
	return r.err
}

// store replaces the result of the entry e with a. known holds what the servers have confirmed
// about the instances that the cache adds to that result after a loss of data.
func (t *table) store(e *entry, a answer, known confirmations) {
	before, previous, from := e.served(), e.answer, e.origin()
	if t.lostSince(e, a.meta) {
		t.beginHold(e, t.lostAt.Add(holdLimit))
	}
	if e.phase == current && a.meta.Generation != previous.meta.Generation {
		e.interrupt() // restart the blocking query, whose index is from the old generation
	}
	if isMissingToken(e.err) {
		e.interrupt() // wake its goroutine, which may be waiting to retry
	}
	unsaved := e.suspect
	e.answer, e.confirmed, e.err, e.loaded, e.suspect = a, time.Now(), nil, false, false
	if e.hold != nil {
		t.reviseHold(e, known)
	}
	t.noteAccepted(e)
	if e == e.owner.grants && previous.value != nil && relate(a.meta, from) != lost {
		t.applyPermissionChange(e.owner, previous.value.(*acl.Granted), a.value.(*acl.Granted))
	}
	after := e.served()
	if !unsaved && after.meta.Index == before.meta.Index && after.meta.Epoch == before.meta.Epoch {
		return
	}
	switch {
	case before.value == nil && !after.isWorthKeeping():
	case after.meta.Filtered && !before.meta.Filtered && before.value != nil:
		t.file.saveNow()
	case t.file.isClean() && (unsaved || a.meta.Generation != previous.meta.Generation || !reflect.DeepEqual(before.value, after.value)):
		t.file.saveSoon()
	}
	t.resize(e, state.QueryResultSize(after.value))
}

// newerThan reports whether the entry's result is newer than a response with the given metadata. It
// assumes so in two cases:
//
//   - The response is from another generation, and its server has no leader.
//   - The response has a lower index, and its server lost contact with the leader before the
//     entry's result was last confirmed.
func (e *entry) newerThan(meta mvcc.Meta) bool {
	if differ(meta.Generation, e.meta.Generation) {
		return !meta.KnownLeader
	}
	return meta.Index < e.meta.Index && meta.LastContact > max(e.age(), rpc.MaxLag)
}

// isFinal reports whether an error means that the cached result must no longer be served: the token
// is denied, or the datacenter is unknown.
func isFinal(err error) bool {
	code := mvcc.CodeOf(err)
	return code == mvcc.Denied || code == mvcc.NoPath
}

// IsEmpty reports whether a result is nil or an empty list. The cache treats such results
// specially, because any client can ask for any number of names that do not exist.
func IsEmpty(value any) bool {
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Slice:
		return v.Len() == 0
	case reflect.Pointer:
		return v.IsNil()
	}
	return value == nil
}

package clientcache

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

var (
	errHeld = &mvcc.Error{Code: mvcc.Incomplete, Text: "the servers have lost data, and this result is not complete yet: " +
		"use ?stale to include the instances that this agent still knows, or ?consistent to see the catalog as it is"}
	errSettling = &mvcc.Error{Code: mvcc.Incomplete, Text: "the servers have just lost data, so an empty result is not reliable: " +
		"use ?consistent to see the catalog as it is"}
	errIsolated = &mvcc.Error{Code: mvcc.NoLeader, Text: "No cluster leader: the server that responds may have missed registrations, so an empty result is not reliable"}
)

// hold contains the instances that the cache adds to an entry's result after the servers have lost
// data. They were available before the loss, and the servers may lack them only because of it.
type hold struct {
	// shape is the query's result from before the servers lost data. The field merged is built with
	// the same type. items lists the instances from that earlier result that the cache still adds
	// to the servers' result.
	shape any
	items []heldItem
	// merged is the result that readers get: the servers' current result, plus the instances in
	// items.
	merged answer
}

// heldItem is one element of a result that the cache keeps serving although the servers may have
// lost it: an instance, a node or the name of a service.
type heldItem struct {
	health.Entry
	target health.HeldTarget
	// origin is the version of the servers' state whose result last contained the item before the
	// loss of data. The field ends is the time at which the cache stops serving the item. That
	// deadline can be brought forward, but is never postponed.
	origin origin
	ends   time.Time
	// listed is set once a result from after the loss of data has contained the instance. If a
	// later result lacks the instance, the instance must have been deregistered, and the cache
	// stops serving it.
	listed bool
	// down hides the instance from results while it is known to have stopped. It is used only if
	// the servers have lost the entry's token. The item is hidden instead of removed, so that it
	// can be shown again if the instance recovers: the servers deny the token, so no new result
	// could bring the instance back.
	down bool
}

func (i heldItem) isOver() bool { return time.Until(i.ends) <= 0 }

// confirmations says, for instances and nodes that the servers may have lost, whether each is
// really up or down. It has only those whose state the servers know.
type confirmations map[health.HeldTarget]health.Confirmation

// lostSince reports whether the servers may have lost data since they returned the result that e
// has cached, and did so within the last holdLimit. meta is the metadata of their latest response.
func (t *table) lostSince(e *entry, meta mvcc.Meta) bool {
	return e.value != nil && !e.suspect && e.key.datacenter == "" && time.Since(t.lostAt) < holdLimit && relate(meta, e.origin()) == lost
}

// checkFirst checks the response to a query that has no cached result. It returns the response's
// error, if any. It also returns an error for an empty discovery result that is not reliable,
// because the servers have just lost data, or because the responding server has no leader and may
// have missed changes.
func (t *table) checkFirst(q any, r outcome) error {
	switch {
	case r.err != nil, !state.IsDiscovery(q):
	case time.Since(t.lostAt) < t.syncTime() && FindsNone(r.value):
		return errSettling
	case t.maxAge > 0 && !r.meta.KnownLeader && r.meta.LastContact > isolatedAfter && FindsNone(r.value) && len(entriesOf(r.value)) == 0:
		return errIsolated
	}
	return r.err
}

// mayLackReleased reports whether a response may lack an instance that the cache has recently
// stopped adding to the entry's result. That is the case if the response has a lower index than the
// entry, and arrives before e.settleUntil.
func (e *entry) mayLackReleased(meta mvcc.Meta) bool {
	return meta.Index < e.meta.Index && meta.Generation == e.meta.Generation && time.Now().Before(e.settleUntil)
}

// holdCandidates returns the available instances that e serves, but that the servers' new result
// lacks. It returns nil unless the new result is the first since the servers may have lost data.
func (t *table) holdCandidates(e *entry, a answer) []heldItem {
	if !t.lostSince(e, a.meta) {
		return nil
	}
	listed := listingsIn(a.value)
	return slices.DeleteFunc(availableIn(e.served().value), func(i heldItem) bool { return listed[i.target].covers(i) })
}

// beginHold makes the cache keep serving all available instances of the entry e after a loss of
// data: it adds them to the servers' results until the given deadline. Instances that it already
// adds keep their own deadline.
func (t *table) beginHold(e *entry, ends time.Time) {
	held := map[health.HeldTarget]heldItem{}
	if e.hold != nil {
		for _, i := range e.hold.items {
			held[i.target] = i
		}
	}
	shape := e.served().value
	e.hold = &hold{shape: shape, items: availableIn(shape)}
	for n := range e.hold.items {
		i := &e.hold.items[n]
		if old, ok := held[i.target]; ok {
			i.origin, i.ends = old.origin, old.ends
		} else {
			i.origin, i.ends = e.origin(), ends
		}
	}
	if e.phase == resting {
		e.interrupt()
	}
	t.watchHold(e)
}

// watchHold starts [Cache.watchHolds] for the entry's token if the cache adds lost instances to the
// entry's result. That goroutine decides when to stop adding them. Each token has at most one.
func (t *table) watchHold(e *entry) {
	if !e.owner.watching {
		e.owner.watching = true
		t.watch(e.owner, e.key.token)
	}
}

// holdWhole makes the cache keep serving all available instances of an entry. It is called when the
// servers have lost the entry's token, and so deny its query.
func (t *table) holdWhole(e *entry) {
	if !IsEmpty(e.value) {
		t.beginHold(e, e.owner.heldUntil)
		e.value = emptyLike(e.value)
		t.publishHold(e)
	}
}

// reviseHold stops adding a lost instance to the entry's result once the instance's real state is
// known. That state comes either from the servers' result or from the given confirmations, which
// must not be newer than the result.
//
// The servers' result reveals the state in three cases: it lists the instance as available at the
// same address and ports, it has listed the instance since the loss and no longer does, or the
// servers have regained the lost data.
//
// If the servers' result has an available instance, reviseHold also shortens the deadlines of the
// remaining lost instances to settleTime.
func (t *table) reviseHold(e *entry, known confirmations) {
	h, listed, lostQuery := e.hold, listingsIn(e.value), isLostQuery(e.value)
	replaced := false
	for target, l := range listed {
		replaced = replaced || (l.available && target != health.HeldTarget{Service: catalog.ServerService})
	}
	e.settleUntil = time.Now().Add(settleTime)
	kept := h.items[:0]
	for _, i := range h.items {
		l, present := listed[i.target]
		if l.covers(i) || (i.listed && !present) || releases(known[i.target], lostQuery) || relate(e.meta, i.origin) != lost {
			continue
		}
		i.listed = present
		if replaced && e.settleUntil.Before(i.ends) {
			i.ends = e.settleUntil
			t.file.saveSoon()
		}
		kept = append(kept, i)
	}
	h.items = kept
	t.publishHold(e)
}

// releases reports whether the servers' confirmation of an instance, up or down, lets the cache
// stop adding the instance to a result. lostQuery is set if the servers have lost the prepared
// query itself. The cache must then keep adding a healthy instance, because no result from the
// servers would contain it.
func releases(v health.Confirmation, lostQuery bool) bool {
	return v == health.ConfirmedDown || (v == health.ConfirmedUp && !lostQuery)
}

// publishHold recomputes the result that an entry serves, which is the servers' result plus the
// instances that they may have lost. It must be called after either has changed. It clears e.hold
// if no lost instances remain.
func (t *table) publishHold(e *entry) {
	defer e.notify()
	h := e.hold
	shown := slices.DeleteFunc(slices.Clone(h.items), func(i heldItem) bool { return i.down })
	if len(shown) != h.merged.meta.HeldInstances {
		t.file.saveSoon()
	}
	if len(h.items) == 0 {
		e.hold = nil
		return
	}
	// Give the combined result a lower index than the servers' result. When the cache later returns
	// the servers' result alone, the index then rises, and blocking queries see a change. Also give
	// it a random epoch, so that other caches do not confuse the two results.
	h.merged = answer{merge(e.value, h.shape, shown), e.meta}
	h.merged.meta.Index, h.merged.meta.Epoch, h.merged.meta.HeldInstances = max(e.meta.Index, 2)-1, rand.Uint64(), len(shown)
}

// markDown hides from the result those lost instances that the servers report as down, and shows
// again those that they report as up. It reports whether anything has changed.
func (h *hold) markDown(known confirmations) (changed bool) {
	for n, i := range h.items {
		if v, ok := known[i.target]; ok && i.down != (v == health.ConfirmedDown) {
			h.items[n].down, changed = !i.down, true
		}
	}
	return changed
}

// release stops adding lost instances to e's result if the given predicate returns true for them.
func (t *table) release(e *entry, ends func(heldItem) bool) {
	if h := e.hold; h != nil && slices.ContainsFunc(h.items, ends) {
		h.items = slices.DeleteFunc(h.items, ends)
		t.publishHold(e)
	}
}

package clientcache

import (
	"math/rand/v2"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// toWall converts a monotonic time to wall-clock time, for the cache file. The zero time stays
// zero.
func (t *table) toWall(at time.Time) time.Time {
	if at.IsZero() {
		return at
	}
	return t.config.Clock.Now().Add(time.Until(at))
}

// fromWall converts a wall-clock time from the cache file to monotonic time. The result is at most
// limit in the future, because the wall clock may have been set back since the file was written.
func (t *table) fromWall(at time.Time, limit time.Duration) time.Time {
	if at.IsZero() {
		return at
	}
	return time.Now().Add(min(at.Sub(t.config.Clock.Now()), limit))
}

// contents returns the data to save in the cache file. It first removes expired entries, because
// entries that were loaded from the file have no goroutine to do that until their token is used.
func (t *table) contents() *savedCache {
	saved := &savedCache{
		Datacenter: t.config.Datacenter, Generation: t.state.generation, Began: t.state.index, Alive: t.toWall(t.state.alive),
		LostAt: t.toWall(t.lostAt), RestoredAt: t.toWall(t.restoredAt),
	}
	for _, e := range t.entries {
		if t.expired(e) {
			t.remove(e, errEvicted)
		}
		value, o := e.served().value, e.owner
		if t.maxAge == 0 || e.removed || e.suspect || !e.served().isWorthKeeping() || (!state.IsDiscovery(e.q) && e != o.grants) {
			continue
		}
		s := savedEntry{
			q: e.q, value: value, Datacenter: e.key.datacenter, TokenHash: e.key.hash().token,
			Index: e.meta.Index, InDNS: e.inDNS, Filtered: e.meta.Filtered, Generation: e.meta.Generation, Accepted: o.accepted.generation,
			Current: t.config.Clock.Now().Add(-e.age()), Used: t.toWall(e.used), TokenHeldUntil: t.toWall(o.heldUntil), TokenUndone: o.undone,
		}
		if e.hold != nil {
			for _, i := range e.hold.items {
				s.Held = append(s.Held, savedItem{i.target, i.origin.generation, i.origin.index, t.toWall(i.ends)})
			}
		}
		saved.Entries = append(saved.Entries, s)
	}
	return saved
}

// load adds the entries from the cache file. The file has only the hashes of their tokens, so they
// stay inactive until a caller presents the token; see [table.claim].
func (t *table) load(saved *savedCache) {
	t.state = origin{generation: saved.Generation, index: saved.Began, inexact: true, alive: t.fromWall(saved.Alive, 0)}
	// If the saved time lies in the future, the clock was set back. Discard that time, because any
	// other cluster may have begun since the file was saved.
	if saved.Alive.After(t.config.Clock.Now()) {
		t.state.alive = time.Time{}
	}
	t.lostAt, t.restoredAt = t.fromWall(saved.LostAt, 0), t.fromWall(saved.RestoredAt, 0)
	for _, s := range saved.Entries {
		e := &entry{
			key: entryKey{queryKey(s.q), s.Datacenter, ownerKey{s.TokenHash, true}}, q: s.q, loaded: true, inDNS: s.InDNS,
			answer:    answer{s.value, mvcc.Meta{Index: s.Index, Epoch: rand.Uint64(), Filtered: s.Filtered, Generation: s.Generation}},
			confirmed: t.fromWall(s.Current, 0), used: t.fromWall(s.Used, 0),
		}
		if t.entries[e.key] != nil || e.age() > t.maxAge {
			continue
		}
		t.add(e)
		o := e.owner
		o.heldUntil, o.undone = t.fromWall(s.TokenHeldUntil, holdLimit), s.TokenUndone
		if e == o.grants && s.Generation == s.Accepted {
			o.accepted.advance(e.tokenOrigin())
		} else {
			o.accepted.advance(origin{generation: s.Accepted, inexact: true})
		}
		t.resumeHold(e, s.Held)
		t.resize(e, state.QueryResultSize(s.value))
	}
}

// resumeHold restores the instances that the cache was adding to an entry's result when it saved
// its file. The file stores those instances as part of the result, and also lists them separately.
// resumeHold moves the listed instances from the result to e.hold.
func (t *table) resumeHold(e *entry, saved []savedItem) {
	if len(saved) == 0 {
		return
	}
	held := map[health.HeldTarget]savedItem{}
	for _, s := range saved {
		held[s.Target] = s
	}
	e.hold = &hold{shape: e.value}
	var others []heldItem
	for _, entry := range entriesOf(e.value) {
		i := heldItem{Entry: entry, target: targetOf(entry)}
		if s, ok := held[i.target]; ok {
			i.origin, i.ends = origin{generation: s.Generation, index: s.Index}, t.fromWall(s.Ends, holdLimit)
			e.hold.items = append(e.hold.items, i)
		} else {
			others = append(others, i)
		}
	}
	e.value = merge(emptyLike(e.value), e.value, others)
	t.publishHold(e)
}

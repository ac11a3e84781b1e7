package discovery

import (
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// origin identifies the state of the servers from which the cache has a result, or in which they accepted a token.
type origin struct {
	generation mvcc.Generation
	// index is that of the result. If inexact is set, the result may also depend on later writes.
	index   uint64
	inexact bool
	// alive is a time at which that generation certainly still had a leader, or zero. Only the origin of the whole
	// cache has it, because another cluster ends all entries.
	alive time.Time
}

// relation says what it means if the servers' state lacks something that an origin had.
type relation int

const (
	descends  relation = iota // it was removed or revoked
	unrelated                 // it was never there: the state is that of a cluster that ran beside the origin's
	restored                  // an operator may have undone it, by a restore into the running cluster
	lost                      // the servers may have lost it
)

func differ(a, b mvcc.Generation) bool { return a.Known && b.Known && a != b }

// relate compares the state behind a response with an origin. Servers before 0.7 state no lineage, so any other
// generation of theirs may have lost data.
func relate(state mvcc.Meta, o origin) relation {
	l, sameGeneration := state.Lineage, !differ(state.Generation, o.generation)
	fromOrigin := l.Cluster == o.generation.Cluster
	switch {
	case sameGeneration && o.index >= l.Began, fromOrigin && !o.inexact && l.First <= o.index && o.index <= l.Last:
		return descends
	case sameGeneration:
		return restored
	case !fromOrigin && state.Generation.Cluster != o.generation.Cluster && l.Age > time.Since(o.alive):
		return unrelated
	}
	return lost
}

// origin returns that of the entry's result, without its held instances.
func (e *entry) origin() origin {
	return origin{generation: e.meta.Generation, index: e.meta.Index}
}

// tokenOrigin returns the origin of the token whose permissions the entry holds. The result's index is only an
// upper bound, because it also moves with other tokens.
func (e *entry) tokenOrigin() origin {
	o := e.origin()
	if granted, _ := e.value.(*acl.Granted); granted != nil && granted.Since > 0 {
		o.index = granted.Since
	}
	return o
}

// epochOf returns an origin that stands for everything in the state behind a response.
func epochOf(meta mvcc.Meta) origin {
	return origin{generation: meta.Generation, index: meta.Lineage.Began, inexact: true}
}

// advance moves o to a later origin. Within a generation, a server that lags does not move it back.
func (o *origin) advance(to origin) {
	if o.generation != to.generation {
		*o = to
	}
	if to.index > o.index || (to.index == o.index && !to.inexact) {
		o.index, o.inexact = to.index, to.inexact
	}
	if to.alive.After(o.alive) {
		o.alive = to.alive
	}
}

// noteState follows the state of the servers, and records when it has lost data. sent is the time of the request:
// a response can have been under way for long.
func (t *table) noteState(meta mvcc.Meta, sent time.Time) {
	// A server without a leader may belong to an earlier generation, but can report a restore in this one.
	t.metLeader = t.metLeader || meta.KnownLeader
	if !meta.Generation.Known || (!meta.KnownLeader && meta.Generation != t.state.generation) {
		return
	}
	switch r := relate(meta, t.state); {
	case t.state.generation.Cluster == 0, t.maxAge == 0: // a cluster without an ID had no data yet
	case r == restored:
		t.restoredAt = time.Now()
		t.file.saveSoon()
	case r == lost:
		t.lostAt = time.Now()
		t.config.Logger.Warn("the servers were replaced or recovered, and may have lost data; keeping known instances in discovery until they are confirmed",
			"limit", holdLimit)
		t.file.saveSoon()
	case r == unrelated:
		t.lostAt = time.Time{}
		t.config.Logger.Info("this agent has moved to another cluster; emptying the discovery cache")
		for _, e := range t.entries {
			t.remove(e, errEvicted)
		}
		t.file.saveNow()
	}
	next := epochOf(meta)
	if meta.KnownLeader {
		next.alive = sent.Add(-meta.LastContact)
	}
	t.state.advance(next)
}

// knownState is what the cache knows of the servers and of one token.
type knownState struct {
	generation mvcc.Generation
	accepted   origin
	// undoneAt is the index of the last restore if one has removed the token, and otherwise zero.
	undoneAt uint64
}

func (t *table) knownStateOf(token string) knownState {
	s := knownState{generation: t.state.generation}
	if o := t.owners[ownerKey{token: token}]; o != nil {
		s.accepted = o.accepted
		if o.undone {
			s.undoneAt = t.state.index
		}
	}
	return s
}

// isOutdated reports whether a response is outdated by one that has arrived before it: it is from the generation before,
// from a server that lacks the restore that has undone its token, or it denies a token that has been repaired meanwhile.
func (r outcome) isOutdated(sent, now knownState) bool {
	if differ(sent.generation, now.generation) && differ(r.meta.Generation, now.generation) {
		return true
	}
	if r.meta.Generation == now.generation && r.meta.Lineage.Began < now.undoneAt {
		return true
	}
	repaired := now.accepted.generation.Known && relate(r.meta, sent.accepted) != descends && relate(r.meta, now.accepted) == descends
	return repaired && mvcc.CodeOf(r.err) == mvcc.Denied
}

// syncTime returns how long all agents need to sync with servers that have lost data.
func (t *table) syncTime() time.Duration {
	return min(2*t.scaled(minSyncTime)-minSyncTime, settleTime)
}

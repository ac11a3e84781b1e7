package clientcache

import (
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// origin identifies the version of the servers' state from which some cached data came. It consists
// of a Raft index and the generation, which changes when the servers are replaced or recovered. The
// cache stores an origin for each result, and for each token that the servers have accepted.
type origin struct {
	generation mvcc.Generation
	// index is the index of the result. If inexact is set, the result may also depend on writes
	// after that index.
	index   uint64
	inexact bool
	// alive is a time at which the servers of this origin certainly still had a leader, or zero.
	// Another cluster that already existed at that time cannot be their replacement. The field is
	// set only in table.state, and not for each entry, because a move to such a cluster removes all
	// entries at once.
	alive time.Time
}

// relation describes how the servers' current state relates to an earlier [origin]. It determines
// what it means if an instance or a token that existed at the origin is now missing.
type relation int

const (
	// descends means that the servers still have all writes up to the origin. An instance that is
	// missing was therefore deregistered, and a token that is denied was revoked.
	descends relation = iota
	// unrelated means that the current state belongs to a different cluster, which was already
	// running while the cluster of the origin was still alive. A missing instance or token was not
	// removed or lost: it never existed in this different cluster.
	unrelated
	// restored means that a snapshot from before the origin was restored into the running cluster.
	// If a token is now missing, the operator may have removed it on purpose.
	restored
	// lost means that the servers were replaced or recovered. An instance or token that is now
	// missing may have been lost by accident.
	lost
)

func differ(a, b mvcc.Generation) bool { return a.Known && b.Known && a != b }

// relate returns how the servers' state, as described by the metadata of a response, relates to o.
// If the servers do not report which writes have survived (the lineage), every new generation counts
// as a possible loss of data.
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

// origin returns the version of the servers' state from which the entry's result came. The lost
// instances that the cache adds to that result each have their own origin.
func (e *entry) origin() origin {
	return origin{generation: e.meta.Generation, index: e.meta.Index}
}

// tokenOrigin returns a generation and an index at which a token existed. e must be the entry with
// the token's permissions. The index is the one since which the token has existed, according to the
// servers. If they do not report that index, tokenOrigin uses the result's index, which can be much
// later, because changes of other tokens raise it too.
func (e *entry) tokenOrigin() origin {
	o := e.origin()
	if granted, _ := e.value.(*acl.Granted); granted != nil && granted.Since > 0 {
		o.index = granted.Since
	}
	return o
}

// epochOf returns an [origin] that stands for everything that the responding servers have written
// since their last restore or recovery. It is marked as inexact, because it names no particular
// write.
func epochOf(meta mvcc.Meta) origin {
	return origin{generation: meta.Generation, index: meta.Lineage.Began, inexact: true}
}

// advance updates o to a later origin. Within one generation it never lowers the index, so a
// response from a lagging server does not move o back.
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

// noteState updates the cache's record of the servers' state from the metadata of a response. It
// notices a loss of data, a restore, or a move to another cluster. The parameter sent is when the
// request was sent. It dates the servers' state, because the response may have been in transit for
// a long time.
func (t *table) noteState(meta mvcc.Meta, sent time.Time) {
	// If the server has no leader and reports another generation, ignore the response: that
	// generation may be older than the one that the cache knows. Within the current generation,
	// such a server can still report a restore.
	t.metLeader = t.metLeader || meta.KnownLeader
	if !meta.Generation.Known || (!meta.KnownLeader && meta.Generation != t.state.generation) {
		return
	}
	switch r := relate(meta, t.state); {
	case t.state.generation.Cluster == 0, t.maxAge == 0: // a cluster without an ID had no data to lose yet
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

// knownState records what the cache knows at one moment about the servers' state and about one
// token. [outcome.isOutdated] compares two such records to detect a response that was overtaken by
// newer ones.
type knownState struct {
	generation mvcc.Generation
	accepted   origin
	// undoneAt is the index of the last snapshot restore if a restore has removed the token, and
	// otherwise zero.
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

// isOutdated reports whether a response must be discarded, because the cache has already learned
// something newer. The first argument is what the cache knew when it sent the request, and the
// second is what it knows now. A response is outdated in three cases:
//
//   - The generation has changed meanwhile, and the response is not from the new generation.
//   - The server has not yet applied the snapshot restore that removed the token.
//   - The response denies a lost token that the servers have accepted again meanwhile.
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

// syncTime returns how long all agents need to sync with servers that have lost data. That is 15
// seconds, plus 30 seconds for every 2,000 agents, up to two minutes.
func (t *table) syncTime() time.Duration {
	return min(2*t.scaled(minSyncTime)-minSyncTime, settleTime)
}

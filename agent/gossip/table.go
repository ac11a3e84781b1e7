package gossip

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// table is what this agent knows of all members, itself included. It does no I/O, is
// told the time and starts nothing: whoever uses it holds its mutex, and acts on what
// it returns.
type table struct {
	mu       sync.Mutex
	self     *identity
	observer observer
	// leftTimeout and failedTimeout are how long those who left and who failed are
	// remembered.
	leftTimeout, failedTimeout time.Duration

	records members
	// servers, byID and byName index the records, so that a message or a request does not cost
	// more in a larger pool.
	servers      members
	byID, byName index
	// reaped are the failed servers that are no longer members, latest first. A partition can outlast their records.
	reaped []remembered

	earlyLeaves map[incarnationKey]earlyLeave
	// droppedForeign are those who were dropped lately, since they belong to another cluster,
	// and when. Others may still tell of them as of members.
	droppedForeign map[incarnationKey]time.Time
	clock          lamport
	leaving        bool         // this member leaves, and says nothing of others any more
	unsaved        bool         // something changed that the snapshot has
	size           atomic.Int64 // of records, for memberlist's queue, which asks under its own lock
	live           atomic.Int64 // records with the status Alive
}

// observer is told what changes in a table. Its mutex is held.
type observer interface {
	// changed is called when the list of members or what it says changes.
	changed()
	// statusChanged is called when a member has another status than the one before, which it had
	// for some time.
	statusChanged(r *record, before Status, lasted time.Duration)
	// renamed is called when a node that was old is there as r, by another name.
	renamed(r, old *record)
}

// earlyLeave is a leave that came before its member.
type earlyLeave struct {
	message
	at time.Time
}

func newTable(self *identity, leftTimeout, failedTimeout time.Duration) *table {
	return &table{
		self: self, leftTimeout: leftTimeout, failedTimeout: failedTimeout,
		records: members{}, servers: members{}, byID: index{}, byName: index{},
		earlyLeaves: map[incarnationKey]earlyLeave{}, droppedForeign: map[incarnationKey]time.Time{},
	}
}

// newMessage begins a message of this member's about an incarnation of any.
func (t *table) newMessage(kind byte, about incarnationKey) message {
	m := message{kind: kind, time: t.clock.tick(), name: about.name, incarnation: about.incarnation}
	switch kind {
	case kindProbeRequest, kindReport, kindHeard, kindLeaveAck:
		m.from = t.self.name
	}
	return m
}

// others returns the members that may hear this one.
func (t *table) others() []*record {
	out := make([]*record, 0, len(t.records))
	for _, r := range t.records {
		if r.name != t.self.name && r.listedAlive && r.status != Left {
			out = append(out, r)
		}
	}
	return out
}

// living is how many members answer, this one included. Those that are gone are
// remembered for days.
func (t *table) living() int { return len(t.others()) + 1 }

// findActive is the record of an incarnation of which something is to be expected, or
// nil.
func (t *table) findActive(key incarnationKey) *record {
	r := t.records.find(key)
	if t.leaving || r == nil || !r.listedAlive || r.status == Left {
		return nil
	}
	return r
}

// markChanged notes that the list of members changed.
func (t *table) markChanged() {
	t.unsaved = true
	t.observer.changed()
}

// updateStatus brings a record's status up to date.
func (t *table) updateStatus(r *record, now time.Time) {
	before := r.status
	status := r.deriveStatus()
	if status == before {
		return
	}
	lasted := now.Sub(r.since)
	t.countLive(r, -1)
	r.status, r.since = status, now
	t.countLive(r, 1)
	t.observer.statusChanged(r, before, lasted)
	t.markChanged()
}

// forget takes a record out.
func (t *table) forget(r *record) {
	t.remove(r.name)
	t.markChanged()
}

// joined takes over what memberlist says of a member that answers.
func (t *table) joined(name string, at netip.AddrPort, raw []byte, m meta, now time.Time) {
	r := t.records[name]
	if r == nil {
		r = &record{name: name, since: now, meta: m}
	} else if r.meta.incarnation != m.incarnation {
		r.resetIncarnation(m)
	}
	if r.addrPort() != at || !slices.Equal(r.raw, raw) {
		t.markChanged()
	}
	r.addr, r.port = at.Addr(), at.Port()
	t.remove(name)
	r.raw, r.meta, r.id = slices.Clone(raw), m, m.tags["id"]
	t.add(r)
	r.listedAlive, r.superseded, r.renamed = true, false, false
	if r.listedAt.IsZero() {
		r.listedAt = now
	}
	if e, ok := t.earlyLeaves[r.key()]; ok {
		delete(t.earlyLeaves, r.key())
		t.applyLeave(r, e.message, now)
	}
	t.forgetFormerNames(r)
	t.updateStatus(r, now)
}

// forgetFormerNames forgets the members that a node was before it got its name.
func (t *table) forgetFormerNames(r *record) {
	for _, old := range t.byID[r.id] {
		if old != r && old.name != t.self.name {
			t.forget(old)
			t.observer.renamed(r, old)
		}
	}
}

// died takes over that memberlist gave a member up.
func (t *table) died(name string, now time.Time) {
	if r := t.records[name]; r != nil && name != t.self.name {
		r.listedAlive, r.superseded = false, false
		r.reports, r.crashed = nil, false
		t.updateStatus(r, now)
	}
}

// applyLeave applies a leave to the incarnation that it is about, and reports whether
// it was news.
func (t *table) applyLeave(r *record, m message, now time.Time) bool {
	if m.time <= r.aliveAt || m.time < r.leaveAt || (m.time == r.leaveAt && m.flags|r.flags == r.flags) {
		return false
	}
	if !r.hasLeave() {
		r.flags = 0
	}
	r.leaveAt = m.time
	r.flags |= m.flags
	t.updateStatus(r, now)
	t.unsaved = true
	return true
}

// keepEarlyLeave remembers a leave whose member is not known yet.
func (t *table) keepEarlyLeave(m message, now time.Time) bool {
	key := incarnationKey{m.name, m.incarnation}
	old, known := t.earlyLeaves[key]
	if (known && old.time >= m.time && old.flags|m.flags == old.flags) || (!known && len(t.earlyLeaves) >= maxEarly) {
		return false
	}
	m.flags |= old.flags
	t.earlyLeaves[key] = earlyLeave{m, now}
	return true
}

// retention is how long a member that is gone is remembered.
func (t *table) retention(r *record) time.Duration {
	if r.status == Failed {
		return r.failedTimeout(t.failedTimeout)
	}
	return t.leftTimeout
}

// reap forgets those who have been gone for too long, and returns them.
func (t *table) reap(now time.Time) (forgotten []*record) {
	for _, r := range t.records {
		if !r.listedAlive && now.Sub(r.since) >= t.retention(r) {
			t.forget(r)
			t.keepReaped(remembered{r.saved(), r.meta, r.since})
			forgotten = append(forgotten, r)
		}
	}
	for key, e := range t.earlyLeaves {
		if now.Sub(e.at) >= earlyLimit {
			delete(t.earlyLeaves, key)
		}
	}
	return forgotten
}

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

	early map[incarnationKey]early
	// strangers are those who were dropped lately, since they belong to another cluster,
	// and when. Others may still tell of them as of members.
	strangers map[incarnationKey]time.Time
	clock     lamport
	leaving   bool         // this member leaves, and says nothing of others any more
	unsaved   bool         // something changed that the snapshot has
	size      atomic.Int64 // of records, for memberlist's queue, which asks under its own lock
	live      atomic.Int64 // records with the status Alive
}

// observer is told what changes in a table. Its mutex is held.
type observer interface {
	// changed is called when the list of members or what it says changes.
	changed()
	// settled is called when a member has another status than the one before, which it had
	// for some time.
	settled(r *record, before Status, lasted time.Duration)
	// succeeded is called when a node that was old is there as r, by another name.
	succeeded(r, old *record)
}

// early is a leave that came before its member.
type early struct {
	message
	at time.Time
}

func newTable(self *identity, leftTimeout, failedTimeout time.Duration) *table {
	return &table{
		self: self, leftTimeout: leftTimeout, failedTimeout: failedTimeout,
		records: members{}, servers: members{}, byID: index{}, byName: index{},
		early: map[incarnationKey]early{}, strangers: map[incarnationKey]time.Time{},
	}
}

// say begins a message of this member's about an incarnation of any.
func (t *table) say(kind byte, about incarnationKey) message {
	m := message{kind: kind, time: t.clock.tick(), name: about.name, incarnation: about.incarnation}
	switch kind {
	case kindAsk, kindReport, kindHeard, kindTaken:
		m.from = t.self.name
	}
	return m
}

// others returns the members that may hear this one.
func (t *table) others() []*record {
	out := make([]*record, 0, len(t.records))
	for _, r := range t.records {
		if r.name != t.self.name && r.answers && r.status != Left {
			out = append(out, r)
		}
	}
	return out
}

// living is how many members answer, this one included. Those that are gone are
// remembered for days.
func (t *table) living() int { return len(t.others()) + 1 }

// expected is the record of an incarnation of which something is to be expected, or
// nil.
func (t *table) expected(key incarnationKey) *record {
	r := t.records.find(key)
	if t.leaving || r == nil || !r.answers || r.status == Left {
		return nil
	}
	return r
}

// touch notes that the list of members changed.
func (t *table) touch() {
	t.unsaved = true
	t.observer.changed()
}

// settle brings a record's status up to date.
func (t *table) settle(r *record, now time.Time) {
	before := r.status
	status := r.judge()
	if status == before {
		return
	}
	lasted := now.Sub(r.since)
	t.countLive(r, -1)
	r.status, r.since = status, now
	t.countLive(r, 1)
	t.observer.settled(r, before, lasted)
	t.touch()
}

// forget takes a record out.
func (t *table) forget(r *record) {
	t.remove(r.name)
	t.touch()
}

// joined takes over what memberlist says of a member that answers.
func (t *table) joined(name string, at netip.AddrPort, raw []byte, m meta, now time.Time) {
	r := t.records[name]
	if r == nil {
		r = &record{name: name, since: now, meta: m}
	} else if r.meta.incarnation != m.incarnation {
		r.begin(m)
	}
	if r.addrPort() != at || !slices.Equal(r.raw, raw) {
		t.touch()
	}
	r.addr, r.port = at.Addr(), at.Port()
	t.remove(name)
	r.raw, r.meta, r.id = slices.Clone(raw), m, m.tags["id"]
	t.add(r)
	r.answers, r.over, r.succeeded = true, false, false
	if r.listedAt.IsZero() {
		r.listedAt = now
	}
	if e, ok := t.early[r.key()]; ok {
		delete(t.early, r.key())
		t.takeLeave(r, e.message, now)
	}
	t.succeed(r)
	t.settle(r, now)
}

// succeed forgets the members that a node was before it got its name.
func (t *table) succeed(r *record) {
	for _, old := range t.byID[r.id] {
		if old != r && old.name != t.self.name {
			t.forget(old)
			t.observer.succeeded(r, old)
		}
	}
}

// died takes over that memberlist gave a member up.
func (t *table) died(name string, now time.Time) {
	if r := t.records[name]; r != nil && name != t.self.name {
		r.answers, r.over = false, false
		r.reports, r.down = nil, false
		t.settle(r, now)
	}
}

// takeLeave applies a leave to the incarnation that it is about, and reports whether
// it was news.
func (t *table) takeLeave(r *record, m message, now time.Time) bool {
	if m.time <= r.aliveAt || m.time < r.leaveAt || (m.time == r.leaveAt && m.flags|r.flags == r.flags) {
		return false
	}
	if !r.leaves() {
		r.flags = 0
	}
	r.leaveAt = m.time
	r.flags |= m.flags
	t.settle(r, now)
	t.unsaved = true
	return true
}

// keepEarly remembers a leave whose member is not known yet.
func (t *table) keepEarly(m message, now time.Time) bool {
	key := incarnationKey{m.name, m.incarnation}
	old, known := t.early[key]
	if (known && old.time >= m.time && old.flags|m.flags == old.flags) || (!known && len(t.early) >= maxEarly) {
		return false
	}
	m.flags |= old.flags
	t.early[key] = early{m, now}
	return true
}

// keptFor is how long a member that is gone is remembered.
func (t *table) keptFor(r *record) time.Duration {
	if r.status == Failed {
		return r.failedTimeout(t.failedTimeout)
	}
	return t.leftTimeout
}

// reap forgets those who have been gone for too long, and returns them.
func (t *table) reap(now time.Time) (forgotten []*record) {
	for _, r := range t.records {
		if !r.answers && now.Sub(r.since) >= t.keptFor(r) {
			t.forget(r)
			t.keepReaped(remembered{r.saved(), r.meta, r.since})
			forgotten = append(forgotten, r)
		}
	}
	for key, e := range t.early {
		if now.Sub(e.at) >= earlyLimit {
			delete(t.early, key)
		}
	}
	return forgotten
}

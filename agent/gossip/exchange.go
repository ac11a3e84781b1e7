package gossip

import (
	"slices"
	"time"
)

// exchange returns what this member tells in an exchange of state.
func (t *table) exchange(now time.Time) exchange {
	e := exchange{clock: uint64(t.clock), name: t.self.name, incarnation: t.self.incarnation}
	var told []*record
	for _, r := range t.records {
		if r.name != t.self.name && !r.succeeded && (!r.answers || r.down || r.leaveAt > 0) {
			told = append(told, r)
		}
	}
	if len(told) > maxShared {
		slices.SortFunc(told, func(a, b *record) int { return b.since.Compare(a.since) })
		told = told[:maxShared]
	}
	for _, r := range told {
		e.shared = append(e.shared, shared{
			name: r.name, addr: r.addr, port: r.port, meta: r.raw, status: r.status, age: now.Sub(r.since),
			leaveAt: r.leaveAt, aliveAt: r.aliveAt, flags: r.flags,
		})
	}
	return e
}

// merge takes over what another member told. It returns the leaves of this member that
// the other one believes in, for this one to refute.
func (t *table) merge(e exchange, now time.Time) (wrong []message) {
	if !t.clock.witness(e.clock) {
		return nil
	}
	for i := range e.shared {
		s := &e.shared[i]
		m, err := decodeMeta(s.meta)
		if err != nil || (s.name == t.self.name && m.incarnation != t.self.incarnation) {
			continue
		}
		if !t.clock.witness(max(s.leaveAt, s.aliveAt)) {
			continue
		}
		leave := message{
			kind: kindLeave, time: s.leaveAt, name: s.name, incarnation: m.incarnation,
			flags: s.flags & (leaveOwn | leaveFinal | leavePrune),
		}
		switch {
		case s.name != t.self.name:
			t.mergeOne(s, m, leave, now)
		case s.leaveAt > s.aliveAt:
			wrong = append(wrong, leave)
		}
	}
	return wrong
}

func (t *table) mergeOne(s *shared, m meta, leave message, now time.Time) {
	r := t.records[s.name]
	switch {
	case r != nil && r.meta.incarnation == m.incarnation:
		r.aliveAt = max(r.aliveAt, s.aliveAt)
		if s.leaveAt > s.aliveAt {
			t.takeLeave(r, leave, now)
		}
		t.settle(r, now)
	case s.status != Failed && s.status != Left:
		if s.leaveAt > s.aliveAt {
			t.keepEarly(leave, now)
		}
	case r != nil && (r.answers || now.Sub(r.since) <= s.age):
	default:
		t.adopt(s, m, now)
	}
}

// adopt takes over a member that this one never knew to be alive.
func (t *table) adopt(s *shared, m meta, now time.Time) {
	if _, stranger := t.strangers[incarnationKey{s.name, m.incarnation}]; stranger {
		return
	}
	if len(t.records) >= maxMembers || t.self.fits(m) != nil || t.hasLater(m.tags["id"], s.name, now.Add(-s.age)) {
		return
	}
	r := &record{
		name: s.name, addr: s.addr, port: s.port, raw: slices.Clone(s.meta), meta: m, id: m.tags["id"],
		leaveAt: s.leaveAt, aliveAt: s.aliveAt, flags: s.flags & (leaveOwn | leaveFinal | leavePrune),
		since: now.Add(-s.age),
	}
	r.status = r.judge()
	if limit := t.keptFor(r); s.age >= limit-limit/100 {
		return // it is about to be forgotten everywhere
	}
	t.add(r)
	t.succeed(r)
	t.touch()
}

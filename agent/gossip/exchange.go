package gossip

import (
	"slices"
	"time"
)

// exchange returns this package's data for an exchange of member lists with another agent. The data
// lists the members that have failed or crashed, or about which a leave was announced, up to the
// maxShared most recent ones.
func (t *table) exchange(now time.Time) exchange {
	e := exchange{clock: uint64(t.clock), name: t.self.name, incarnation: t.self.incarnation}
	var included []*record
	for _, r := range t.records {
		if r.name != t.self.name && !r.renamed && (!r.listedAlive || r.crashed || r.leaveAt > 0) {
			included = append(included, r)
		}
	}
	if len(included) > maxShared {
		slices.SortFunc(included, func(a, b *record) int { return b.since.Compare(a.since) })
		included = included[:maxShared]
	}
	for _, r := range included {
		e.members = append(e.members, sharedMember{
			name: r.name, addr: r.addr, port: r.port, meta: r.raw, status: r.status, age: now.Sub(r.since),
			leaveAt: r.leaveAt, aliveAt: r.aliveAt, flags: r.flags,
		})
	}
	return e
}

// merge applies the data that another member has sent in an exchange of member lists. If that data
// claims that this agent has left, merge returns those leave messages, which the caller must
// refute.
func (t *table) merge(e exchange, now time.Time) (falseLeaves []message) {
	if !t.clock.witness(e.clock) {
		return nil
	}
	for i := range e.members {
		s := &e.members[i]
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
			falseLeaves = append(falseLeaves, leave)
		}
	}
	return falseLeaves
}

func (t *table) mergeOne(s *sharedMember, m meta, leave message, now time.Time) {
	r := t.records[s.name]
	switch {
	case r != nil && r.meta.incarnation == m.incarnation:
		r.aliveAt = max(r.aliveAt, s.aliveAt)
		if s.leaveAt > s.aliveAt {
			t.applyLeave(r, leave, now)
		}
		t.updateStatus(r, now)
	case s.status != Failed && s.status != Left:
		if s.leaveAt > s.aliveAt {
			t.keepEarlyLeave(leave, now)
		}
	case r != nil && (r.listedAlive || now.Sub(r.since) <= s.age):
	default:
		t.addAbsent(s, m, now)
	}
}

// addAbsent adds a failed or departed member that was reported by another member or by the snapshot
// file. It skips members that do not belong in this pool, and names that a node has since given up.
func (t *table) addAbsent(s *sharedMember, m meta, now time.Time) {
	if _, foreign := t.droppedForeign[incarnationKey{s.name, m.incarnation}]; foreign {
		return
	}
	if len(t.records) >= maxMembers || t.self.checkMember(m) != nil || t.hasNewerName(m.tags["id"], s.name, now.Add(-s.age)) {
		return
	}
	r := &record{
		name: s.name, addr: s.addr, port: s.port, raw: slices.Clone(s.meta), meta: m, id: m.tags["id"],
		leaveAt: s.leaveAt, aliveAt: s.aliveAt, flags: s.flags & (leaveOwn | leaveFinal | leavePrune),
		since: now.Add(-s.age),
	}
	r.status = r.deriveStatus()
	if limit := t.retention(r); s.age >= limit-limit/100 {
		return // all members are about to reap it
	}
	t.add(r)
	t.forgetFormerNames(r)
	t.markChanged()
}

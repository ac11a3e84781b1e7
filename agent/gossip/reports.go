package gossip

import "time"

// applyReport counts a server's word that an incarnation of another member is gone, and
// reports whether it was news.
func (t *table) applyReport(m message, now time.Time) bool {
	r, from := t.records.find(incarnationKey{m.name, m.incarnation}), t.records[m.from]
	if r == nil || m.name == t.self.name || !r.listedAlive || m.time <= r.aliveAt ||
		from == nil || !from.isServer() || from.name == m.name || r.reports[m.from] >= m.time {
		return false
	}
	if r.reports == nil {
		r.reports = map[string]uint64{}
	}
	r.reports[m.from] = m.time
	r.lastReportAt = max(r.lastReportAt, m.time)
	if r.isServer() {
		t.evaluateReports(t.records, now) // other verdicts may have waited for this server
	} else {
		t.evaluateReports(members{r.name: r}, now)
	}
	return true
}

// evaluateReports fails the members that enough servers reported: two, or all that could.
// A server that is reported itself, or has stopped, is not waited for. After a member's own notice of its stop,
// a server needs only its own report: the others send none if memberlist has decided there first.
func (t *table) evaluateReports(reported members, now time.Time) {
	for _, r := range reported {
		if r.crashed || len(r.reports) == 0 {
			continue
		}
		could := 0
		for _, s := range t.servers.alive(r.name) {
			if (len(s.reports) == 0 && !s.stopping) || r.reports[s.name] > 0 {
				could++
			}
		}
		if len(r.reports) >= min(2, max(1, could)) || (r.stopping && r.reports[t.self.name] > 0) {
			r.crashed = true
			t.updateStatus(r, now)
		}
	}
}

// heard records direct contact with an incarnation of another member. If the member was
// reported, it returns the message that clears the reports.
func (t *table) heard(key incarnationKey, now time.Time) (m message, clears bool) {
	r := t.records.find(key)
	if r == nil || r.name == t.self.name {
		return message{}, false
	}
	r.heardAt = now
	if len(r.reports) == 0 {
		return message{}, false
	}
	m = t.newMessage(kindHeard, key)
	t.applyHeard(m, now)
	return m, true
}

// applyHeard takes a member's word that it heard an incarnation of another after all
// reports so far, and reports whether it was news.
func (t *table) applyHeard(m message, now time.Time) bool {
	r := t.records.find(incarnationKey{m.name, m.incarnation})
	if r == nil || len(r.reports) == 0 || m.time <= r.lastReportAt {
		return false
	}
	r.reports, r.crashed = nil, false
	r.aliveAt = max(r.aliveAt, r.lastReportAt)
	t.updateStatus(r, now)
	return true
}

// applyRefutation takes a member's word that all that was said of it is wrong, and
// reports whether it was news.
func (t *table) applyRefutation(m message, now time.Time) bool {
	r := t.records.find(incarnationKey{m.name, m.incarnation})
	if m.name == t.self.name || r == nil || m.time <= r.aliveAt {
		return false
	}
	r.aliveAt = m.time
	if m.time > r.lastReportAt {
		r.reports, r.crashed = nil, false
	}
	t.updateStatus(r, now)
	return true
}

// refute returns what this member answers to a leave or a report about itself, if it
// has to: not if it does leave.
func (t *table) refute(about message) (refutation message, needed bool) {
	self := t.records[t.self.name]
	// Who said it at the very time of the last refutation did not know of that, and
	// others may have heard it first: it needs a later one.
	if t.leaving || self == nil || about.incarnation != t.self.incarnation || about.time < self.aliveAt {
		return message{}, false
	}
	refutation = t.newMessage(kindAlive, incarnationKey{t.self.name, t.self.incarnation})
	self.aliveAt = refutation.time
	return refutation, true
}

package gossip

import "time"

// applyReport records a server's crash report about another member, and returns whether the report
// was new.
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
		t.evaluateReports(t.records, now) // other members' crash reports may have lacked only this server's
	} else {
		t.evaluateReports(members{r.name: r}, now)
	}
	return true
}

// evaluateReports marks the given members as crashed if enough servers have reported them. It
// requires two reports, or one if only one server is able to report. A server does not count as
// able if it has been reported itself, or has announced its stop.
//
// If the member has announced its own stop, this server's report alone is enough. The other servers
// send no report if their memberlist has already declared the member dead.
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

// heard records direct contact with the process of another member that key identifies. If servers
// have reported that process as crashed, heard returns the message that tells all members to clear
// those reports.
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

// applyHeard applies a kindHeard message, which clears a member's crash reports if it is newer than
// all of them. It returns whether the message cleared any reports.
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

// applyRefutation applies a member's refutation of earlier leaves and crash reports about it, and
// returns whether the refutation was new.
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

// refute returns this member's refutation of a leave or crash report about itself. needed is false
// if the member really is leaving, or if the message is about another incarnation or has already
// been refuted.
func (t *table) refute(about message) (refutation message, needed bool) {
	self := t.records[t.self.name]
	// Refute the message even if it has the same Lamport time as this agent's last refutation. Its
	// sender had not seen that refutation, and other members may have received the message first.
	if t.leaving || self == nil || about.incarnation != t.self.incarnation || about.time < self.aliveAt {
		return message{}, false
	}
	refutation = t.newMessage(kindAlive, incarnationKey{t.self.name, t.self.incarnation})
	self.aliveAt = refutation.time
	return refutation, true
}

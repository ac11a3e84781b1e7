package consumers

import (
	"cmp"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/version"
	"github.com/muster-sd/muster/catalog/consumer"
)

// evidence is what a survey knows at one time. Its methods decide, and do no I/O.
type evidence struct {
	// waits is false for a list.
	waits  bool
	target target
	// began is when the target was set.
	began, now time.Time
	members    []gossip.Member
	// agents holds the members that have been asked, by node ID.
	agents map[string]*asked
	// ttl is the longest DNS TTL that any of them has reported. It stands in for those of agents that cannot be asked.
	ttl time.Duration
	// judged holds when each member was first found to matter, by node ID.
	judged map[string]time.Time
}

// asked holds the responses of one member.
type asked struct {
	// listing is its last report, or nil. notes is nil unless it is a server that has sent them.
	listing *listing
	notes   *notes
	// cachesClear is when the responses from before the target expire. It is zero while a client is behind.
	cachesClear time.Time
	// silent is set if it has not responded to the last question.
	silent bool
	// started is when its process began according to the last report, if that tells. returned is the first such
	// time that lies within the wait.
	started, returned time.Time
}

// accept replaces the listing. Once no client is behind, further answers include the target, so their TTLs do not count.
func (a *asked) accept(l listing, now time.Time) {
	switch {
	case l.isBehind():
		a.cachesClear = time.Time{}
	case a.cachesClear.IsZero():
		a.cachesClear = now.Add(l.Cached)
	default:
		l.Cached = min(l.Cached, max(0, a.cachesClear.Sub(now)))
	}
	a.listing = &l
	if l.SinceStart {
		a.started = now.Add(-l.Reach)
	}
}

// verdict is the conclusion from evidence.
type verdict struct {
	// ask lists the members from which a first or a newer report is needed.
	ask []gossip.Member
	// unasked is set if any of them has not been asked yet, and silent if any has not responded.
	unasked, silent bool
	// needsNotes is set if newer notes of the servers could resolve an entry of unknown.
	needsNotes bool
	behind     bool
	unknown    []consumer.Unknown
	// absent describes the clients that cannot be observed, and are no longer waited for.
	absent []consumer.Unknown
}

func (v *verdict) confirms() bool { return len(v.ask) == 0 && !v.behind && len(v.unknown) == 0 }

func (v *verdict) cannotTell(node, format string, args ...any) {
	v.unknown = append(v.unknown, consumer.Unknown{Node: node, Reason: fmt.Sprintf(format, args...)})
}

func (v *verdict) notWaitedFor(node, format string, args ...any) {
	if len(v.absent) < maxNamed {
		v.absent = append(v.absent, consumer.Unknown{Node: node, Reason: fmt.Sprintf(format, args...)})
	}
}

func recordsConsumers(m *gossip.Member) bool { return m.Tags[version.ConsumersTag] != "" }

// judge decides which members matter, and what is unknown about their clients.
func (e *evidence) judge() (v verdict) {
	members := distinct(e.members)
	if e.askServersFirst(members, &v) {
		return v
	}
	for _, a := range e.agents {
		if a.listing != nil {
			e.ttl = max(e.ttl, a.listing.TTL)
		}
	}
	readers, complete := e.readers(members)
	for i := range members {
		m := &members[i]
		age, reads := readers[m.ID]
		delete(readers, m.ID)
		if a := e.agents[m.ID]; reads || !complete || !e.waits || m.IsServer() || (a != nil && a.listing != nil) {
			e.judgeMember(m, usage{noted: reads, recent: reads && e.isRecent(age), unsure: !complete || !e.waits}, &v)
		}
	}
	e.judgeOutsiders(readers, &v)
	return v
}

// distinct omits the former entries of members that are alive under another name.
func distinct(members []gossip.Member) []gossip.Member {
	alive, out := make(map[string]bool, len(members)), make([]gossip.Member, 0, len(members))
	for _, m := range members {
		alive[m.ID] = alive[m.ID] || m.Status == gossip.Alive
	}
	for _, m := range members {
		if m.Status == gossip.Alive || !alive[m.ID] {
			out = append(out, m)
		}
	}
	return out
}

// askServersFirst reports whether some server has not been asked yet. Its notes may spare the other members a question.
func (e *evidence) askServersFirst(members []gossip.Member, v *verdict) bool {
	if len(e.agents) > 0 {
		return false
	}
	for _, m := range members {
		if m.IsServer() && m.Status == gossip.Alive && recordsConsumers(&m) {
			v.ask, v.unasked = append(v.ask, m), true
		}
	}
	return v.unasked
}

// isRecent reports whether an event of that age affects the result. A list covers all that is remembered.
func (e *evidence) isRecent(age time.Duration) bool { return !e.waits || age < e.pollTime() }

// pollTime is the time within which every active client reads the service again.
func (e *evidence) pollTime() time.Duration { return e.target.Idle + e.ttl }

// outlasted reports whether waiting longer cannot help the clients that cannot be observed. It counts from the start
// of the wait, because in a large fleet some agent has always just left or started.
func (e *evidence) outlasted() bool { return e.waits && e.now.Sub(e.began) >= e.pollTime() }

func (e *evidence) justEnded(m *gossip.Member) bool { return e.now.Sub(m.Since) < e.target.Idle }

// readers merges the notes of the servers, and reports whether they name every recent reader.
func (e *evidence) readers(members []gossip.Member) (ages map[string]time.Duration, complete bool) {
	ages, complete = map[string]time.Duration{}, true
	for i := range members {
		m := &members[i]
		if !m.IsServer() {
			continue
		}
		a := e.agents[m.ID]
		if a == nil || a.notes == nil {
			complete = complete && m.Status != gossip.Alive && !e.justEnded(m)
			continue
		}
		if a.notes.Reach < e.target.Idle && (m.Status == gossip.Alive || e.justEnded(m)) {
			complete = false
		}
		for id, age := range a.notes.Readers {
			if m.Status != gossip.Alive { // its reads have ended with it
				age += e.now.Sub(m.Since)
			}
			if other, ok := ages[id]; !ok || age < other {
				ages[id] = age
			}
		}
	}
	return ages, complete
}

// usage is what the servers' notes say about a member.
type usage struct {
	// noted is set if it has read the service, recent if that was recently, and unsure if the notes are incomplete.
	// They always are for a list, whose records can be older than any note.
	noted, recent, unsure bool
}

func (e *evidence) judgeMember(m *gossip.Member, u usage, v *verdict) {
	a := e.agents[m.ID]
	e.noteReturn(m.ID, a)
	switch {
	case m.Status != gossip.Alive:
		e.judgeAbsent(m, u, v)
	case !recordsConsumers(m):
		if m.IsServer() || u.recent || u.unsure {
			v.cannotTell(m.Name, "the agent runs a release that does not record consumers")
			v.needsNotes = true
		}
	case a == nil:
		v.ask, v.unasked = append(v.ask, *m), true
		v.cannotTell(m.Name, "there was no time to ask the agent")
	case a.silent || a.listing == nil:
		v.ask, v.silent = append(v.ask, *m), true
		v.cannotTell(m.Name, "the agent does not respond")
	default:
		e.judgeReport(m, a, v)
	}
}

// noteReturn distinguishes an agent that has restarted during the wait from a new one. The clients of the former could
// not poll while it was away, so their time counts from its return. a may be nil.
func (e *evidence) noteReturn(id string, a *asked) {
	if e.judged == nil {
		e.judged = map[string]time.Time{}
	}
	e.judged[id] = cmp.Or(e.judged[id], e.now)
	if a != nil && a.returned.IsZero() && a.started.After(e.judged[id]) {
		a.returned = a.started
	}
}

// judgeAbsent covers a member that has failed or left. It may be cut off and still serve its cache, or be restarting
// while its clients keep their lists.
func (e *evidence) judgeAbsent(m *gossip.Member, u usage, v *verdict) {
	a := e.agents[m.ID]
	mayHaveClients := u.noted || u.unsure || m.IsServer() || a != nil
	hadClients := (u.noted && !m.IsServer()) || (a != nil && a.listing != nil && len(a.listing.Consumers) > 0)
	// Waiting longer tells nothing about its clients, so the age at the start of the wait decides.
	blocks := e.justEnded(m) || (hadClients && e.isRecent(e.began.Sub(m.Since)))
	switch {
	case !mayHaveClients:
	case m.Status != gossip.Failed && blocks && !e.outlasted():
		v.cannotTell(m.Name, "the agent has left, and they may keep their last list")
	case m.Status == gossip.Failed && (blocks || u.recent || !e.waits):
		v.cannotTell(m.Name, "the agent has failed, and may still respond from its cache")
		v.needsNotes = true
	case hadClients || blocks:
		v.notWaitedFor(m.Name, "the agent has been gone for %v, and they may keep their last list", e.now.Sub(m.Since).Truncate(time.Second))
	}
}

func (e *evidence) judgeReport(m *gossip.Member, a *asked, v *verdict) {
	l, known := a.listing, len(v.unknown)
	v.behind = v.behind || l.isBehind()
	restarted := l.SinceStart && l.Reach < e.target.Idle+l.TTL
	excused := restarted && e.outlasted() && e.now.Sub(a.returned) >= e.pollTime()
	if excused {
		v.notWaitedFor(m.Name, "the agent started %v ago, and has no record of earlier lookups", l.Reach.Truncate(time.Second))
	} else if l.XDSUptime > 0 && e.waits {
		v.notWaitedFor(m.Name, "the agent started %v ago, and its earlier xDS clients may not have reconnected yet", l.XDSUptime.Truncate(time.Second))
	}
	switch {
	case !e.waits:
		return
	case (restarted || l.Reach < e.target.Idle) && !excused:
		v.cannotTell(m.Name, "the agent's records reach back only %v, because it has restarted or has too many clients", l.Reach.Truncate(time.Second))
	case l.Cached > 0:
		v.cannotTell(m.Name, "they may cache an earlier list for another %v", (l.Cached + time.Second - 1).Truncate(time.Second))
	case !m.IsServer():
	case a.notes == nil || a.notes.Applied < e.target.Index:
		v.cannotTell(m.Name, "the server has not applied the change yet")
		v.needsNotes = true
	case a.notes.Reach < e.target.Idle && !excused:
		v.cannotTell(m.Name, "the server's notes of other agents reach back only %v", a.notes.Reach.Truncate(time.Second))
		v.needsNotes = true
	}
	if l.isBehind() || len(v.unknown) > known {
		v.ask = append(v.ask, *m)
	}
}

// judgeOutsiders covers the readers that are not members.
func (e *evidence) judgeOutsiders(readers map[string]time.Duration, v *verdict) {
	others := 0
	for id, age := range readers {
		if id != otherDatacenters && age < e.target.Idle {
			others++
		}
	}
	if others > 0 {
		v.cannotTell("", "%d of the agents that read the service are not members", others)
		v.needsNotes = true
	}
	const remote = "another datacenter reads the service or all checks"
	switch age, ok := readers[otherDatacenters]; {
	case !ok || !e.isRecent(age):
	case e.outlasted():
		v.notWaitedFor("", remote)
	default:
		v.cannotTell("", remote)
		v.needsNotes = true
	}
}

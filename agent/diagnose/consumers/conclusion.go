package consumers

import (
	"cmp"
	"fmt"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog/consumer"
)

// evidence holds the member list and the agents' reports that a survey has collected. Its methods
// derive a conclusion from them, and do no I/O.
type evidence struct {
	// waits is set if the survey waits for the consumers, and false if it only lists them.
	waits  bool
	target target
	// began is when the server chose the version of the instance list that clients must have. The
	// field now is the time as of which the reports are evaluated.
	began, now time.Time
	members    []gossip.Member
	// agents holds the members that have been asked, by node ID.
	agents map[string]*memberState
	// ttl is the longest DNS TTL that any agent has reported. It is also assumed for the agents
	// that cannot be asked.
	ttl time.Duration
	// judged holds, by node ID, the time at which the server first found that each member may have
	// consumers.
	judged map[string]time.Time
}

// memberState holds what a survey has learned from one member that it has asked for a report.
type memberState struct {
	// listing is the member's latest list of consumers, or nil. notes lists the agents that read
	// the service, and is nil unless the member is a server that has sent that list.
	listing *listing
	notes   *notes
	// cachesClear is when the member's clients can no longer have an outdated response in their
	// caches. It is zero while any of those clients has not yet received the required version.
	cachesClear time.Time
	// silent is set if the member did not respond to the latest request.
	silent bool
	// started is when the member's process started, if a report has revealed that. returned is when
	// the member first restarted while the server was waiting for consumers, or zero.
	started, returned time.Time
}

// accept stores a member's new list of consumers. The first list without an outdated client
// determines when the clients' caches count as expired. Later lists cannot postpone that time,
// because all responses since then have had at least the required version.
func (a *memberState) accept(l listing, now time.Time) {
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

// conclusion is what follows from a survey's evidence: which members must still be asked, whether
// any client is behind, and what is unknown.
type conclusion struct {
	// ask lists the members from which a first or a newer report is needed.
	ask []gossip.Member
	// unasked is set if a member in v.ask has never been asked. silent is set if a member in v.ask
	// did not respond to the latest request.
	unasked, silent bool
	// needsNotes is set if the survey should ask the servers again which agents read the service,
	// because their responses could settle something that v.unknown lists.
	needsNotes bool
	behind     bool
	unknown    []consumer.Unknown
	// absent describes the clients that cannot be observed, and for which the server no longer
	// waits. The clients of an agent that has left are an example.
	absent []consumer.Unknown
}

func (v *conclusion) confirms() bool { return len(v.ask) == 0 && !v.behind && len(v.unknown) == 0 }

func (v *conclusion) addUnknown(node, format string, args ...any) {
	v.unknown = append(v.unknown, consumer.Unknown{Node: node, Reason: fmt.Sprintf(format, args...)})
}

func (v *conclusion) addAbsent(node, format string, args ...any) {
	if len(v.absent) < maxNamed {
		v.absent = append(v.absent, consumer.Unknown{Node: node, Reason: fmt.Sprintf(format, args...)})
	}
}

// judge computes the conclusion. It decides which members may have consumers of the service, and
// what is still unknown about those consumers.
func (e *evidence) judge() (v conclusion) {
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

// distinct returns the members without the outdated entries of renamed agents: it omits a failed or
// departed member if a live member has the same node ID.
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

// askServersFirst adds the live servers to v.ask if the survey has not asked any member yet, and
// reports whether it has added any. The servers know which agents read the service, so their
// reports can make it unnecessary to ask the other agents.
func (e *evidence) askServersFirst(members []gossip.Member, v *conclusion) bool {
	if len(e.agents) > 0 {
		return false
	}
	for _, m := range members {
		if m.IsServer() && m.Status == gossip.Alive {
			v.ask, v.unasked = append(v.ask, m), true
		}
	}
	return v.unasked
}

// isRecent reports whether an event of the given age can still affect the result. If the request
// waits for consumers, the age must be below pollTime. If it only lists them, events of any age
// count.
func (e *evidence) isRecent(age time.Duration) bool { return !e.waits || age < e.pollTime() }

// pollTime returns the time within which every active client looks the service up again: the idle
// time plus the longest DNS TTL.
func (e *evidence) pollTime() time.Duration { return e.target.Idle + e.ttl }

// hasWaitedPollTime reports whether the server has been waiting for consumers for at least
// pollTime. Every active client has then had time to look the service up again, so the server stops
// waiting for clients that it cannot observe.
//
// The time counts from e.began instead of from each agent's departure or start. In a large cluster,
// some agent has always just left or started, so the request would otherwise never succeed.
func (e *evidence) hasWaitedPollTime() bool { return e.waits && e.now.Sub(e.began) >= e.pollTime() }

func (e *evidence) justEnded(m *gossip.Member) bool { return e.now.Sub(m.Since) < e.target.Idle }

// readers merges the servers' lists of the agents that read the service. It returns the time since
// each agent's last read, by node ID. complete is false if the lists may be missing a recent
// reader.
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
			if m.Status != gossip.Alive { // all reads at this server ended when it stopped
				age += e.now.Sub(m.Since)
			}
			if other, ok := ages[id]; !ok || age < other {
				ages[id] = age
			}
		}
	}
	return ages, complete
}

// usage summarizes whether a member reads the service, according to the servers' [Readers].
type usage struct {
	// noted is set if the member has read the service, and the field recent if it has done so
	// within pollTime. unsure is set if the servers may have missed a read. It is always set if the
	// request only lists consumers, because an agent can remember clients for longer than the
	// servers remember its reads.
	noted, recent, unsure bool
}

func (e *evidence) judgeMember(m *gossip.Member, u usage, v *conclusion) {
	if e.judged == nil {
		e.judged = map[string]time.Time{}
	}
	e.judged[m.ID] = cmp.Or(e.judged[m.ID], e.now)
	a := e.agents[m.ID]
	if a != nil {
		a.noteReturn(e.judged[m.ID])
	}
	switch {
	case m.Status != gossip.Alive:
		e.judgeAbsent(m, u, v)
	case a == nil:
		v.ask, v.unasked = append(v.ask, *m), true
		v.addUnknown(m.Name, "there was no time to ask the agent")
	case a.silent || a.listing == nil:
		v.ask, v.silent = append(v.ask, *m), true
		v.addUnknown(m.Name, "the agent does not respond")
	default:
		e.judgeReport(m, a, v)
	}
}

// noteReturn records when an agent has come back from a restart while the server is waiting for
// consumers. The agent's clients could not poll while it was down, so their time to poll again
// counts from its return. An agent that started before the server first considered it, at the time
// judged, gets no such extension.
func (a *memberState) noteReturn(judged time.Time) {
	if a.returned.IsZero() && a.started.After(judged) {
		a.returned = a.started
	}
}

// judgeAbsent decides whether a member that has failed or left prevents a confirmation. Its clients
// may still have an old list: the agent may be cut off and serving from its cache, or may be
// restarting while the clients keep their lists.
func (e *evidence) judgeAbsent(m *gossip.Member, u usage, v *conclusion) {
	a := e.agents[m.ID]
	mayHaveClients := u.noted || u.unsure || m.IsServer() || a != nil
	hadClients := (u.noted && !m.IsServer()) || (a != nil && a.listing != nil && len(a.listing.Consumers) > 0)
	// Measure how long the member had been gone when the server began to wait, and not how long it
	// has been gone now. The passing of time reveals nothing about the member's clients.
	blocks := e.justEnded(m) || (hadClients && e.isRecent(e.began.Sub(m.Since)))
	switch {
	case !mayHaveClients:
	case m.Status != gossip.Failed && blocks && !e.hasWaitedPollTime():
		v.addUnknown(m.Name, "the agent has left, and they may keep their last list")
	case m.Status == gossip.Failed && (blocks || u.recent || !e.waits):
		v.addUnknown(m.Name, "the agent has failed, and may still respond from its cache")
		v.needsNotes = true
	case hadClients || blocks:
		v.addAbsent(m.Name, "the agent has been gone for %v, and they may keep their last list", e.now.Sub(m.Since).Truncate(time.Second))
	}
}

func (e *evidence) judgeReport(m *gossip.Member, a *memberState, v *conclusion) {
	l, known := a.listing, len(v.unknown)
	v.behind = v.behind || l.isBehind()
	restarted := l.SinceStart && l.Reach < e.target.Idle+l.TTL
	excused := restarted && e.hasWaitedPollTime() && e.now.Sub(a.returned) >= e.pollTime()
	if excused {
		v.addAbsent(m.Name, "the agent started %v ago, and has no record of earlier lookups", l.Reach.Truncate(time.Second))
	} else if l.XDSUptime > 0 && e.waits {
		v.addAbsent(m.Name, "the agent started %v ago, and its earlier xDS clients may not have reconnected yet", l.XDSUptime.Truncate(time.Second))
	}
	switch {
	case !e.waits:
		return
	case (restarted || l.Reach < e.target.Idle) && !excused:
		v.addUnknown(m.Name, "the agent's records reach back only %v, because it has restarted or has too many clients", l.Reach.Truncate(time.Second))
	case l.Cached > 0:
		v.addUnknown(m.Name, "they may cache an earlier list for another %v", (l.Cached + time.Second - 1).Truncate(time.Second))
	case !m.IsServer():
	case a.notes == nil || a.notes.Applied < e.target.Index:
		v.addUnknown(m.Name, "the server has not applied the change yet")
		v.needsNotes = true
	case a.notes.Reach < e.target.Idle && !excused:
		v.addUnknown(m.Name, "the server's notes of other agents reach back only %v", a.notes.Reach.Truncate(time.Second))
		v.needsNotes = true
	}
	if l.isBehind() || len(v.unknown) > known {
		v.ask = append(v.ask, *m)
	}
}

// judgeOutsiders accounts for the agents that read the service but are not in the member list,
// including those of other datacenters. The survey cannot ask them about their clients.
func (e *evidence) judgeOutsiders(readers map[string]time.Duration, v *conclusion) {
	others := 0
	for id, age := range readers {
		if id != otherDatacenters && age < e.target.Idle {
			others++
		}
	}
	if others > 0 {
		v.addUnknown("", "%d of the agents that read the service are not members", others)
		v.needsNotes = true
	}
	const remote = "another datacenter reads the service or all checks"
	switch age, ok := readers[otherDatacenters]; {
	case !ok || !e.isRecent(age):
	case e.hasWaitedPollTime():
		v.addAbsent("", remote)
	default:
		v.addUnknown("", remote)
		v.needsNotes = true
	}
}

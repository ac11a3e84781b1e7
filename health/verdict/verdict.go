// Package verdict decides whether a datacenter is healthy. "muster status", its exit code and the Web UI only
// present the result. It is not meant for other programs.
package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health/overview"
)

// Level grades a verdict or an entry.
type Level string

// The levels, worst first.
const (
	Error      Level = "error"
	Warning    Level = "warning"
	Incomplete Level = "incomplete" // something was not examined
	Planned    Level = "planned"    // a drain, maintenance mode or a start
	OK         Level = "ok"
)

func compareLevels(a, b Level) int {
	order := []Level{Error, Warning, Incomplete, Planned, OK}
	return slices.Index(order, a) - slices.Index(order, b)
}

// Kinds of entries.
const (
	ServiceDown = "service-down" // no instance gets traffic
	ServiceLost = "service-lost" // the last instance was removed while it was failing
)

// noLeader is the kind of an entry that both the catalog and an examination can show.
const noLeader = "no-leader"

// maxLagSeconds is the lag from which a server's catalog is no evidence of health.
const maxLagSeconds = 2

// Verdict is the result of [Judge].
type Verdict struct {
	// Level is the worst of the entries, and at best [Incomplete] if something was not examined.
	Level    Level
	Headline string
	// Entries has those of the catalog, worst first, followed by those of the examination.
	Entries []Entry
	// NotExamined holds sentences.
	NotExamined []string
	// Accepted counts the warnings that can result from a deliberate setting. They are no entries.
	Accepted int
}

// Entry is something that needs attention.
type Entry struct {
	Level      Level
	Kind, Text string
	// Count is the number of services, agents, instances or drains that an entry of the catalog stands for.
	Count int `json:",omitempty"`
	// Examined is set for a fault that the examination has found. It concerns Nodes and Services.
	Examined        bool     `json:",omitempty"`
	Nodes, Services []string `json:",omitempty"`
}

// Judge returns the verdict. Its level is [OK] only if current and complete evidence shows no error and no warning.
func Judge(e *Evidence) *Verdict {
	faults, accepted := e.faults()
	entries := e.catalogEntries(faults)
	v := &Verdict{Level: OK, Entries: append(entries, faults...), NotExamined: e.gaps(entries), Accepted: accepted}
	if len(v.NotExamined) > 0 {
		v.Level = Incomplete
	}
	for _, entry := range v.Entries {
		if compareLevels(entry.Level, v.Level) < 0 {
			v.Level = entry.Level
		}
	}
	var parts []string
	if len(entries) > 0 {
		parts = append(parts, entries[0].Text)
	}
	if len(faults) > 0 {
		parts = append(parts, counted(len(faults), "fault needs", "faults need")+" attention")
	}
	v.Headline = strings.Join(parts, "; ")
	switch {
	case parts != nil:
	case v.Level == OK:
		v.Headline = "Nothing needs attention"
	case e.Restricted:
		v.Headline = "All visible instances are available"
	case e.Diagnosis == nil:
		v.Headline = "All instances are available, but the hosts were not examined"
	default:
		v.Headline = "All instances are available, but the examination is incomplete"
	}
	return v
}

// Count returns the sum of the entries of a kind. A fault of the examination counts once.
func (v *Verdict) Count(kind string) (n int) {
	for _, entry := range v.Entries {
		if entry.Kind == kind {
			n += max(entry.Count, 1)
		}
	}
	return n
}

// Names reports whether a fault of the examination concerns a service.
func (v *Verdict) Names(service string) bool { return names(v.Entries, service) }

func names(entries []Entry, service string) bool {
	return slices.ContainsFunc(entries, func(entry Entry) bool { return slices.Contains(entry.Services, service) })
}

// faults returns the entries of the examination, and counts its deliberate warnings.
func (e *Evidence) faults() (faults []Entry, accepted int) {
	if e.Diagnosis == nil {
		return nil, 0
	}
	for _, c := range e.Diagnosis.Causes {
		switch {
		case c.Deliberate:
			accepted++
		case c.Kind == noLeader && !e.KnownLeader:
		case c.Urgent, e.Diagnosis.Verdict == nil && c.Severity == Error && c.Check != "service": // release 0.7 marks none
			faults = append(faults, Entry{Level: c.Severity, Kind: c.Kind, Text: c.Summary, Examined: true, Nodes: c.Nodes, Services: c.Services})
		}
	}
	return faults, accepted
}

// catalogEntries summarizes the overview. It omits the removed services that the faults name.
func (e *Evidence) catalogEntries(faults []Entry) []Entry {
	entries := []Entry{}
	add := func(level Level, kind string, n int, text string) {
		if n > 0 {
			entries = append(entries, Entry{Level: level, Kind: kind, Text: text, Count: n})
		}
	}
	if !e.KnownLeader {
		add(Error, noLeader, 1, "The cluster has no leader")
	}
	add(Error, "data-lost", e.Held, "The servers have lost data")
	t := e.Totals
	down := counted(t.Down, "service is", "services are") + " down"
	if name := e.onlyOutage(); name != "" {
		down = "Service " + name + " is down"
	}
	rest := t.Attention - t.Down
	if rest > 0 {
		down += ", and " + counted(rest, "more needs", "more need") + " attention"
	}
	add(Error, ServiceDown, t.Down, down)
	servers, clients := e.Servers.Total-e.Servers.Alive, e.Clients.Total-e.Clients.Alive
	if servers == 1 && len(e.Servers.Failed) == 1 {
		add(Error, "server-down", 1, "Server "+e.Servers.Failed[0]+" is down")
	} else {
		add(Error, "server-down", servers, counted(servers, "server is", "servers are")+" down")
	}
	lost := 0
	for _, r := range e.Removed {
		if r.Failed && !names(faults, r.Service) {
			lost++
		}
	}
	add(Warning, ServiceLost, lost, counted(lost, "service has lost its", "services have lost their")+" last instance")
	level, degraded := Warning, counted(rest, "service needs", "services need")+" attention"
	if t.Failing > 0 {
		level = Error
	} else if t.Warned == 0 {
		level, degraded = Planned, "Planned work affects "+counted(rest, "service", "services")
	}
	add(level, "service-degraded", rest, degraded)
	add(Error, "agent-down", clients, counted(clients, "agent is", "agents are")+" down")
	add(Planned, "drain-absent", len(e.AbsentDrains), counted(len(e.AbsentDrains), "drained host or instance is", "drained hosts or instances are")+" absent")
	slices.SortStableFunc(entries, func(a, b Entry) int { return compareLevels(a.Level, b.Level) })
	return entries
}

// onlyOutage returns the name of the service that is down, or "" unless there is exactly one. A service that is only
// starting has no available instance either, and makes the name uncertain.
func (e *Evidence) onlyOutage() string {
	empty := slices.DeleteFunc(slices.Clone(e.Services), func(s overview.Service) bool { return s.Available > 0 || s.FailOpen })
	if e.Totals.Down != 1 || len(empty) != 1 {
		return ""
	}
	return empty[0].Name
}

// gaps says what was not examined, given the entries of the catalog.
func (e *Evidence) gaps(entries []Entry) []string {
	gaps := []string{}
	switch d := e.Diagnosis; {
	case d == nil:
		gaps = append(gaps, "The servers and hosts were not examined: "+cmp.Or(e.NotExamined, "that was not requested")+".")
	case d.Verdict == nil || d.Verdict.Began.IsZero():
		gaps = append(gaps, `The examination is incomplete until the agent and the servers run Muster 0.9. Run "muster doctor".`)
	default:
		for _, u := range d.Unchecked {
			gaps = append(gaps, "The examination is incomplete. "+u.Reason)
		}
		if len(entries) == 0 && slices.ContainsFunc(d.Causes, func(c Cause) bool { return !c.Urgent && !c.Deliberate }) {
			gaps = append(gaps, "The examination found a fault that the catalog no longer shows. The next one can confirm the repair.")
		}
	}
	if e.Restricted {
		gaps = append(gaps, "This covers only the nodes and services that the token may read.")
	}
	if e.KnownLeader && e.LastContactSeconds >= maxLagSeconds {
		gaps = append(gaps, fmt.Sprintf("The server that responded may have missed the changes of the last %ds.", e.LastContactSeconds))
	}
	return gaps
}

func counted(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

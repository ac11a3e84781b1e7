// Package verdict decides whether a datacenter is healthy. "muster status", its exit code and the
// Web UI only present the result. The package is not meant for other programs.
//
// The verdict has two sources. One is an overview of the catalog. The other is an examination of
// the servers and hosts, as "muster doctor" performs it.
package verdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health/overview"
	"github.com/muster-sd/muster/internal/text/wording"
)

// Level is the severity of a [Result] or of one of its entries.
type Level string

// The levels, worst first.
const (
	Error      Level = "error"
	Warning    Level = "warning"
	Incomplete Level = "incomplete" // something was not examined
	Planned    Level = "planned"    // a drain, maintenance mode or a starting instance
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

// noLeader is the kind of the entry for a cluster without a leader. Both the overview and an
// examination can report that problem, but it is listed only once.
const noLeader = "no-leader"

// maxLagSeconds limits how far the responding server may be behind. With this lag or more, its
// catalog is too old to show that the datacenter is healthy.
const maxLagSeconds = 2

// Result is the result of [Judge].
type Result struct {
	// Level is the worst level of the entries. If something was not examined, it is [Incomplete] or
	// worse.
	Level    Level
	Headline string
	// Entries lists the problems that the catalog shows, worst first, followed by the faults that
	// the examination has found.
	Entries []Entry
	// NotExamined has one complete sentence for each gap in the evidence.
	NotExamined []string
	// Accepted is the number of warnings that an intentional setting can explain. They are not
	// listed in Entries.
	Accepted int
}

// Entry is something that needs attention.
type Entry struct {
	Level      Level
	Kind, Text string
	// Count is the number of affected services, agents, instances or drains. It is set only for a
	// problem that the catalog shows.
	Count int `json:",omitempty"`
	// Examined is set for a fault that the examination has found. Nodes and Services then list what
	// the fault affects.
	Examined        bool     `json:",omitempty"`
	Nodes, Services []string `json:",omitempty"`
}

// Judge returns the verdict. Its level is [OK] only if current and complete evidence shows no error and no warning.
func Judge(e *Evidence) *Result {
	faults, accepted := e.faults()
	entries := e.catalogEntries(faults)
	v := &Result{Level: OK, Entries: append(entries, faults...), NotExamined: e.gaps(entries), Accepted: accepted}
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
		parts = append(parts, wording.Count(len(faults), "fault needs", "faults need")+" attention")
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

// Names reports whether a fault that the examination has found affects the given service.
func (v *Result) Names(service string) bool { return names(v.Entries, service) }

func names(entries []Entry, service string) bool {
	return slices.ContainsFunc(entries, func(entry Entry) bool { return slices.Contains(entry.Services, service) })
}

// faults returns an entry for each urgent fault that the examination has found, and the number of
// warnings that an intentional setting can explain.
func (e *Evidence) faults() (faults []Entry, accepted int) {
	if e.Diagnosis == nil {
		return nil, 0
	}
	for _, c := range e.Diagnosis.Causes {
		switch {
		case c.Deliberate:
			accepted++
		case c.Kind == noLeader && !e.KnownLeader:
		case c.Urgent:
			faults = append(faults, Entry{Level: c.Severity, Kind: c.Kind, Text: c.Summary, Examined: true, Nodes: c.Nodes, Services: c.Services})
		}
	}
	return faults, accepted
}

// catalogEntries returns the entries for the problems that the catalog's overview shows. A service
// that has lost its last instance is not counted if one of the faults already names it.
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
	down := wording.Count(t.Down, "service is", "services are") + " down"
	if name := e.onlyOutage(); name != "" {
		down = "Service " + name + " is down"
	}
	rest := t.Attention - t.Down
	if rest > 0 {
		down += ", and " + wording.Count(rest, "more needs", "more need") + " attention"
	}
	add(Error, ServiceDown, t.Down, down)
	servers, clients := e.Servers.Total-e.Servers.Alive, e.Clients.Total-e.Clients.Alive
	if servers == 1 && len(e.Servers.Failed) == 1 {
		add(Error, "server-down", 1, "Server "+e.Servers.Failed[0]+" is down")
	} else {
		add(Error, "server-down", servers, wording.Count(servers, "server is", "servers are")+" down")
	}
	lost := 0
	for _, r := range e.Removed {
		if r.Failed && !names(faults, r.Service) {
			lost++
		}
	}
	add(Warning, ServiceLost, lost, wording.Count(lost, "service has lost its", "services have lost their")+" last instance")
	level, degraded := Warning, wording.Count(rest, "service needs", "services need")+" attention"
	if t.Failing > 0 {
		level = Error
	} else if t.Warned == 0 {
		level, degraded = Planned, "Planned work affects "+wording.Count(rest, "service", "services")
	}
	add(level, "service-degraded", rest, degraded)
	add(Error, "agent-down", clients, wording.Count(clients, "agent is", "agents are")+" down")
	add(Planned, "drain-absent", len(e.AbsentDrains), wording.Count(len(e.AbsentDrains), "drained host or instance is", "drained hosts or instances are")+" absent")
	slices.SortStableFunc(entries, func(a, b Entry) int { return compareLevels(a.Level, b.Level) })
	return entries
}

// onlyOutage returns the name of the service that is down, if there is exactly one, and otherwise
// "". It also returns "" if another service has no available instance because it is still starting,
// since the two cannot be told apart here.
func (e *Evidence) onlyOutage() string {
	empty := slices.DeleteFunc(slices.Clone(e.Services), func(s overview.Service) bool { return s.Available > 0 || s.FailOpen })
	if e.Totals.Down != 1 || len(empty) != 1 {
		return ""
	}
	return empty[0].Name
}

// gaps returns a sentence for each reason why the evidence is incomplete. entries is the result of
// catalogEntries.
func (e *Evidence) gaps(entries []Entry) []string {
	gaps := []string{}
	switch d := e.Diagnosis; {
	case d == nil:
		gaps = append(gaps, "The servers and hosts were not examined: "+cmp.Or(e.NotExamined, "that was not requested")+".")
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

package catalogcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/client"
)

func (r statusReport) absentDrains() {
	var names []string
	for _, d := range r.AbsentDrains {
		name := "node " + d.Node
		if d.ServiceID != "" {
			name = d.ServiceID + " on " + d.Node
		}
		if d.Reason != "" {
			name += " (" + excerpt(d.Reason, statusNameWidth) + ")"
		}
		names = append(names, name)
	}
	r.list("Drained and not in the catalog", names)
}

// list prints names on one line, if there are any.
func (r statusReport) list(title string, names []string) {
	switch {
	case len(names) == 0:
	case r.all:
		r.line("%s: %s.", title, strings.Join(names, ", "))
	default:
		r.line("%s: %s.", title, someOf(names, len(names)))
	}
}

// verdict prints the results of the examination. It is the only place that says that all is well.
func (r statusReport) verdict(e examination) {
	faults, warnings := e.faults()
	faults = slices.DeleteFunc(faults, func(c client.FindingGroup) bool { return c.Kind == "no-leader" && !r.KnownLeader }) // it has its own line
	r.line("")
	r.faults(faults)
	if d := e.Diagnosis; d != nil && d.Verdict != nil && d.Verdict.FailureTolerance != nil {
		r.line("Failure tolerance: %s may fail without a loss of quorum.", counted(*d.Verdict.FailureTolerance, "more server", "more servers"))
	}
	lost := r.removed(faults)
	if e.gap() != "" {
		r.line("%s", e.gap())
	}
	if e.Diagnosis == nil {
		return
	}
	text := "Examined " + e.age() + " ago."
	switch {
	case len(faults) > 0:
		text = counted(len(faults), "fault needs", "faults need") + " attention. " + text
	case e.gap() == "" && r.KnownLeader && !r.Restricted && lost+r.Held+r.Totals.Attention+failedAgents(r.Overview)+len(r.AbsentDrains) == 0:
		text = "Nothing needs attention. " + text
	}
	var more []string
	if len(faults) > 0 {
		more = append(more, "the remedies")
	}
	if warnings > 0 {
		more = append(more, counted(warnings, "less urgent warning", "less urgent warnings"))
	}
	if more != nil {
		text += ` "muster doctor" lists ` + strings.Join(more, " and ") + "."
	}
	r.line("%s", text)
}

func (r statusReport) faults(faults []client.FindingGroup) {
	shown := faults[:r.limit(len(faults), statusFaults)]
	for _, c := range shown {
		text := excerpt(c.Summary, statusFaultWidth)
		if len(c.Nodes) > 1 || len(c.Nodes) == 1 && !strings.Contains(text, c.Nodes[0]) {
			text += " Hosts: " + someOf(c.Nodes, len(c.Nodes)) + "."
		}
		if len(c.Services) > 1 || len(c.Services) == 1 && !strings.Contains(text, c.Services[0]) {
			text += " Services: " + someOf(c.Services, len(c.Services)) + "."
		}
		r.line("%s: %s", strings.ToUpper(c.Severity), text)
	}
	r.omitted(len(faults)-len(shown), "more fault", "more faults")
}

// removed lists the services that have lost their last instance, unless a fault names them. It returns the number of lost ones.
func (r statusReport) removed(faults []client.FindingGroup) int {
	var lost, finished []string
	for _, s := range r.Removed {
		switch name := excerpt(s.Service, statusNameWidth); {
		case slices.ContainsFunc(faults, func(c client.FindingGroup) bool { return slices.Contains(c.Services, s.Service) }):
		case s.Lost:
			lost = append(lost, fmt.Sprintf("%s (on %s, %s ago)", name, excerpt(s.Node, statusNameWidth), span(r.now.Sub(s.Time))))
		default:
			finished = append(finished, name)
		}
	}
	r.list("Lost the last instance", lost)
	r.list("Deregistered within the past hour", finished)
	return len(lost)
}

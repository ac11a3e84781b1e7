package catalogcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health/verdict"
	"github.com/muster-sd/muster/internal/text/wording"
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
		r.line("%s: %s.", title, wording.List(names, statusNames))
	}
}

// printVerdict prints the faults that the examination has found, what it did not examine, and the
// verdict's one-line summary.
func (r statusReport) printVerdict(v *verdict.Result, e examination) {
	faults := slices.DeleteFunc(slices.Clone(v.Entries), func(entry verdict.Entry) bool { return !entry.Examined })
	r.line("")
	r.faults(faults)
	if d := e.Diagnosis; d != nil && d.Verdict != nil && d.Verdict.FailureTolerance != nil {
		r.tolerance(*d.Verdict.FailureTolerance)
	}
	r.removed(v)
	gaps := limited(v.NotExamined, statusGaps, r.all)
	for _, gap := range gaps {
		r.line("%s", gap)
	}
	r.omitted(len(v.NotExamined)-len(gaps), "more part that was not examined", "more parts that were not examined")
	text := v.Headline + "."
	if e.Diagnosis != nil {
		text += " Examined " + e.age() + " ago."
	}
	var more []string
	if len(faults) > 0 {
		more = append(more, "the remedies")
	}
	if v.Accepted > 0 {
		more = append(more, wording.Count(v.Accepted, "warning that may be intended", "warnings that may be intended"))
	}
	if more != nil {
		text += ` "muster doctor" lists ` + strings.Join(more, " and ") + "."
	}
	r.line("%s", text)
}

func (r statusReport) tolerance(servers int) {
	if servers == 0 {
		r.line("Failure tolerance: 0. If another server fails, the cluster loses quorum and rejects writes.")
	} else {
		r.line("Failure tolerance: the cluster can lose %s and keep quorum.", wording.Count(servers, "more server", "more servers"))
	}
}

func (r statusReport) faults(faults []verdict.Entry) {
	shown := limited(faults, statusFaults, r.all)
	for _, c := range shown {
		text := excerpt(c.Text, statusFaultWidth)
		if len(c.Nodes) > 1 || (len(c.Nodes) == 1 && !strings.Contains(text, c.Nodes[0])) {
			text += " Hosts: " + wording.List(c.Nodes, statusNames) + "."
		}
		if len(c.Services) > 1 || (len(c.Services) == 1 && !strings.Contains(text, c.Services[0])) {
			text += " Services: " + wording.List(c.Services, statusNames) + "."
		}
		r.line("%s: %s", strings.ToUpper(string(c.Level)), text)
	}
	r.omitted(len(faults)-len(shown), "more fault", "more faults")
}

// removed lists the services whose last instance was deregistered. It omits a service that one of
// the faults in v already names.
func (r statusReport) removed(v *verdict.Result) {
	var lost, finished []string
	for _, s := range r.Removed {
		switch name := excerpt(s.Service, statusNameWidth); {
		case v.Names(s.Service):
		case s.Failed:
			lost = append(lost, fmt.Sprintf("%s (on %s, %s ago)", name, excerpt(s.Node, statusNameWidth), formatDuration(r.now.Sub(s.Time))))
		default:
			finished = append(finished, name)
		}
	}
	r.list("Lost the last instance", lost)
	if len(lost) > 0 {
		r.line("If that is intended, a traffic rule with weight 0 ends this warning. Remove it before instances return.")
	}
	r.list("Deregistered within the past hour", finished)
}

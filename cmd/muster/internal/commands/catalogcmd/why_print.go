package catalogcmd

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/text/shell"
	"github.com/muster-sd/muster/internal/text/wording"
)

const (
	// shownChanges is the default number of changes that are shown for an unavailable instance. For
	// an available instance, only the latest change is shown, unless the instance was selected by
	// its ID or -changes is set.
	shownChanges = 5
	// shownOutput is the number of characters of check output shown. The JSON format has the full
	// output.
	shownOutput = 300
)

// whyReport renders the human-readable output of "muster why".
type whyReport struct {
	response                     *client.Explanation
	node, id                     string // the selected node and instance ID; empty selects all
	all                          bool   // print every instance instead of summaries
	registered, removedInstances []*client.Instance
	now                          time.Time
	changes                      int
	changesGiven                 bool // the user has set -changes
	// These fields come from the [examination] of the datacenter. unsynced lists the faults that
	// keep other agents from syncing, age is the examination's formatted age, and gap says what it
	// did not cover.
	unsynced []client.Finding
	age, gap string

	out        *bufio.Writer
	summarized bool // set once an instance was not shown in full
}

func (r *whyReport) empty() bool {
	return len(r.registered)+len(r.removedInstances)+len(r.response.LocalOnly)+len(r.response.Held) == 0
}

// unknown reports whether the service should count as unknown. That is the case if the report has
// no instances, apart from registrations that the agent has rejected.
func (r *whyReport) unknown() bool {
	return len(r.registered)+len(r.removedInstances)+len(r.response.Held) == 0 &&
		!slices.ContainsFunc(r.response.LocalOnly, func(in client.LocalOnlyInstance) bool { return !in.Refused })
}

// availableElsewhere reports whether an instance is available according to the catalog, and is
// registered with another agent than the one that responded.
func availableElsewhere(in *client.Instance) bool {
	return in.DNS.Configured.Answered && in.Local == nil
}

// print writes the summary and the instances, unavailable ones first.
func (r *whyReport) print(w io.Writer) error {
	r.out = bufio.NewWriter(w)
	r.line("%s", r.summary())
	if r.response.Zone != "" {
		r.line("%s.", cli.Printable(r.response.Zone))
	}
	for _, reason := range r.response.Bridges {
		r.line("%s.", cli.Printable(reason))
	}
	printUnconfirmed(r.out, r.response.Stale, r.response.Held)
	printUnsynced(r.out, r.unsynced, r.age, r.all)
	localOnly := limited(r.response.LocalOnly, shownBlocks, r.all)
	for _, in := range localOnly {
		r.line("")
		r.line("%s on %s is NOT IN THE CATALOG.", cli.Printable(in.ServiceID), cli.Printable(in.Node))
		r.field("Why", "%s.", cli.Printable(in.Cause))
		r.field("Action", "%s.", cli.Printable(in.Fix))
	}
	if more := len(r.response.LocalOnly) - len(localOnly); more > 0 {
		r.line("\n%s not in the catalog.", wording.Count(more, "more instance is", "more instances are"))
		r.summarized = true
	}
	r.blocks(slices.DeleteFunc(slices.Clone(r.registered), func(in *client.Instance) bool { return in.DNS.Configured.Answered }), "unavailable")
	r.available()
	if r.summarized {
		r.line("\nTo see each instance, add -all.")
	}
	gone := limited(r.removedInstances, shownRows, r.all)
	for i, in := range gone {
		if i == 0 {
			r.line("")
			r.line("Recently removed:")
		}
		r.removed(in)
	}
	if r.response.RemovedCut || len(gone) < len(r.removedInstances) {
		r.line("  Earlier removals are omitted.")
	}
	if r.gap != "" {
		r.line("\n%s", cli.Printable(r.gap))
	} else if r.age != "" && slices.ContainsFunc(r.registered, availableElsewhere) {
		r.line("\nThe other hosts were examined %s ago.", r.age)
	}
	if h := r.response.History; h.Time != nil {
		r.line("\nThe %s (%s); earlier changes are unknown.", cli.Printable(h.Text), formatTime(*h.Time))
	}
	return r.out.Flush()
}

// line writes one line. Callers must escape untrusted text.
func (r *whyReport) line(format string, args ...any) { fmt.Fprintf(r.out, format+"\n", args...) }

// field writes a labeled line.
func (r *whyReport) field(name, format string, args ...any) {
	r.line("  %-13s%s", name+":", fmt.Sprintf(format, args...))
}

func (r *whyReport) summary() string {
	what := cli.Printable(r.response.Service)
	if r.id != "" {
		what += " with ID " + cli.Printable(r.id)
	}
	what += cli.Printable(onNode(r.node))
	all, some := len(r.registered)+len(r.response.LocalOnly), r.response.Answering
	text, one := "", "the only instance"
	if r.id != "" {
		one = "this instance" // the service may have other instances
	}
	switch {
	case all == 0:
		return fmt.Sprintf("%s: no instances remain registered.", what)
	case all == 1 && some == 1:
		text = fmt.Sprintf("%s: %s is available", what, one)
	case all == 1:
		text = fmt.Sprintf("%s: %s is unavailable", what, one)
	case some == all:
		text = fmt.Sprintf("%s: all %d instances are available", what, all)
	case some == 0:
		text = fmt.Sprintf("%s: all %d instances are unavailable", what, all)
	default:
		text = fmt.Sprintf("%s: %d of %d instances are available", what, some, all)
	}
	if list := r.summaryCaveats(); len(list) > 0 {
		text += ", but " + strings.Join(list, ", and ")
	}
	if r.response.OnlyPassing {
		text += "; agent " + cli.Printable(r.response.Agent) + " sets dns_config.only_passing"
	}
	if r.response.Passing != some {
		text += fmt.Sprintf(" (with ?passing: %d)", r.response.Passing)
	}
	return text + "."
}

// instance writes the paragraph that describes one instance in full.
func (r *whyReport) instance(in *client.Instance) {
	does, changes := "is available"+availabilityCaveat(in), r.changes
	if !in.DNS.Configured.Answered {
		does = "is UNAVAILABLE"
	} else if r.id == "" && !r.changesGiven {
		changes = min(changes, 1)
	}
	r.line("")
	r.line("%s on %s (%s) %s.", cli.Printable(in.ServiceID), cli.Printable(in.Node), cli.Printable(hostPort(in.Address, in.Port)), does)
	r.traffic(in)
	failingChecks := in.DNS.Configured.Checks
	if in.DNS.Configured.Answered {
		failingChecks = in.Passing.Checks
	}
	if failsOpen(in) {
		for _, c := range in.Checks {
			if c.Status != "passing" {
				failingChecks = append(failingChecks, c.CheckID)
			}
		}
	}
	for _, id := range failingChecks {
		for _, c := range in.Checks {
			if c.CheckID == id {
				r.check(in, c)
			}
		}
	}
	for _, c := range in.Checks {
		if c.Type == checkTypeBridge && !slices.Contains(failingChecks, c.CheckID) {
			r.field("Source", "%s.", cli.Printable(c.Output))
		}
		if c.RunBy != "" {
			r.field("Runner", "%s runs check %s.", cli.Printable(c.RunBy), cli.Printable(c.CheckID))
		}
	}
	r.notes(in)
	if l := in.Local; l != nil {
		for _, c := range l.Checks {
			if c.OutputDue != nil {
				r.field("Note", "the latest output of check %s will be synced to the catalog %s.", cli.Printable(c.CheckID), r.when(*c.OutputDue))
			}
		}
	}
	if !in.DNS.Configured.Answered || slices.ContainsFunc(in.Removal, isUrgentRemoval) {
		for _, removal := range in.Removal {
			if removal.At == nil {
				r.field("Removal", "%s.", cli.Printable(removal.Text))
			} else {
				r.field("Removal", "%s: %s.", r.when(*removal.At), cli.Printable(removal.Text))
			}
		}
	}
	r.field("Registered", "%s", r.describeWrite(in.Registered))
	r.history(in, changes)
}

// traffic writes how much traffic an instance gets.
func (r *whyReport) traffic(in *client.Instance) {
	if in.DNS.Configured.Answered {
		r.availableNotes(in)
	}
	if in.Traffic != nil {
		r.field("Traffic", "%s.", cli.Printable(in.Traffic.Text))
	}
	for _, d := range in.Drains {
		r.drain(d)
	}
	if in.Traffic != nil && in.Traffic.Drained && len(in.Drains) == 0 {
		r.field("Action", `if it should get traffic, change the rule or remove it with "muster traffic unset". To list the rules, run: muster traffic show %s`,
			cli.Printable(shell.Operand(in.Service)))
	}
	if in.Traffic != nil && in.Share > 0 {
		r.field("Share", "%.1f%% of this agent's calls.", 100*in.Share)
	}
	if in.Standby != "" && in.DNS.Configured.Weight > 0 { // for weight 0, availableNotes has already written a note
		r.field("Share", "none, because %s.", cli.Printable(in.Standby))
	}
}

// notes writes the warnings and notes about an instance that are not apparent from the status of
// its checks.
func (r *whyReport) notes(in *client.Instance) {
	for _, c := range in.Checks {
		if c.DefinitionOnly {
			r.field("Note", "no agent runs the Definition of check %s; it stays %s until a client, such as an external monitor, updates it.",
				cli.Printable(c.CheckID), cli.Printable(c.Status))
		}
		if c.Type == check.Displaced && c.Status == "passing" { // whyReport.check describes this check if it fails
			r.field("Warning", "it has lost its TTL check to another instance with the same check ID, and stays available if it stops.")
			r.field("Action", "%s.", displacedFix)
		}
	}
	for _, warning := range in.Warnings {
		r.field("Warning", "%s.", cli.Printable(warning))
	}
	if in.DNS.Remark != "" {
		r.field("Note", "%s.", cli.Printable(in.DNS.Remark))
	}
	if in.DNS.Fix != "" {
		r.field("Action", "%s.", cli.Printable(in.DNS.Fix))
	}
	if in.XDS != "" {
		r.field("Note", "%s.", cli.Printable(in.XDS))
	}
	if in.Local != nil {
		r.local(in)
	}
}

// drain says who started a drain, when and why, and how to end it.
func (r *whyReport) drain(d client.Drain) {
	r.field("Drained", "%s", r.describeWrite(client.Step{Time: &d.Time, Origin: &d.Origin}))
	if d.Reason != "" {
		r.field("Reason", "%s", shortened(d.Reason))
	}
	r.field("Action", "to end this drain, run: %s", cli.Printable(undrainLine(d.DrainTarget)))
}

// availableNotes writes the notes for an available instance.
func (r *whyReport) availableNotes(in *client.Instance) {
	v := in.DNS.Configured
	switch {
	case omittedByDNS(in) && v.Weight == 0: // it is not listed at all
	case v.Weight == 0:
		r.field("Note", "its weight is 0: it is listed last and has weight 0 in SRV records.")
	case len(in.Passing.Checks) == 0 && v.Weight > 1 && v.Weight == in.Weights.Passing && in.Traffic == nil: // not scaled by a policy
		r.field("Note", "its weight is %d.", v.Weight)
	}
	switch {
	case len(in.Passing.Checks) > 0:
		r.field("Note", "?passing excludes it because of the check below.")
	case !in.DNS.Default.Answered:
		r.field("Note", "DNS would exclude it with default settings.")
	}
}

// check describes a failing check and suggests a fix.
func (r *whyReport) check(in *client.Instance, c *client.Check) {
	name := c.CheckID
	if c.Name != "" && c.Name != c.CheckID {
		name += " (" + c.Name + ")"
	}
	r.field("Why", "check %s of the %s is %s, %s.", cli.Printable(name), cli.Printable(c.Scope), health.Status(c.Status).Phrase(), r.since(c.Turned))
	local := localCheck(in, c.CheckID)
	output := c.Output
	if local != nil && local.Output != "" {
		output = local.Output
	}
	if c.Notes != "" {
		r.field("Notes", "%s", shortened(c.Notes))
	}
	if output = strings.TrimSpace(output); output != "" {
		r.field("Output", "%s", shortened(output))
	}
	switch o := c.Written.Origin; {
	case o != nil && (o.Address == "" || strings.Contains(o.Endpoint, " /v1/agent/")):
		r.field("Reported", "by agent %s.", cli.Printable(c.ReportedBy))
	case o != nil:
		r.field("Reported", "%s.", cli.Origin(*o).String())
	case c.Written.Unknown != "":
		r.field("Reported", "at index %d; origin unknown: the %s.", c.Written.Index, cli.Printable(c.Written.Unknown))
	}
	r.field("Action", "%s.", cli.Printable(r.advice(c, local)))
}

func localCheck(in *client.Instance, id string) *client.LocalCheck {
	if in.Local != nil {
		for _, c := range in.Local.Checks {
			if c.CheckID == id {
				return c
			}
		}
	}
	return nil
}

// checkTypeBridge is the type of the check whose output names the source of a bridged instance.
const checkTypeBridge = "bridge"

// advice returns the remedy that the agent suggests for a failing check.
func (r *whyReport) advice(c *client.Check, local *client.LocalCheck) string {
	if local != nil && local.Interval != "" && local.NextRun != nil {
		return c.Action + "; the next run is " + r.when(*local.NextRun)
	}
	return c.Action
}

func onNode(node string) string {
	if node == "" {
		return ""
	}
	return " on " + node
}

// flaps counts the status changes of an instance's checks. It does not count the first change of a
// new check that started as critical.
//
// The agent reports only the number of changes of each check. The status at the start of the
// counted period is inferred from the current status, and from whether that number is even or odd.
func flaps(l *client.LocalInstance) int {
	n := l.Flaps
	for _, c := range l.Checks {
		beganCritical := (c.Flaps%2 == 0) == (c.Status == "critical")
		if c.Flaps > 0 && c.InitialStatus == "critical" && beganCritical {
			n--
		}
	}
	return n
}

// local writes the details that only the instance's own agent knows, such as flapping checks and
// sync errors.
func (r *whyReport) local(in *client.Instance) {
	l := in.Local
	if n := flaps(l); n > 1 {
		r.field("Flaps", "its checks changed status %d times within %s.", n, cli.Printable(l.FlapWindow))
	}
	switch {
	case l.Rejection != nil:
		r.field("Note", "the catalog may be out of date: %s.", cli.Printable(l.Rejection.Cause))
		r.field("Action", "%s.", cli.Printable(l.Rejection.Fix))
	case l.Obstacle != nil:
		r.field("Warning", "%s.", cli.Printable(l.Obstacle.Cause))
		r.field("Action", "%s.", cli.Printable(l.Obstacle.Fix))
	case !l.Synced:
		r.field("Note", "the agent has not yet synced its latest changes to the catalog.")
	}
}

// history writes the latest changes of an instance, up to most of them.
func (r *whyReport) history(in *client.Instance, most int) {
	if len(in.Changes) == 0 || most == 0 {
		return
	}
	shown := in.Changes[:min(most, len(in.Changes))]
	if len(shown) == 1 {
		r.field("Last change", "%s", r.change(shown[0]))
		return
	}
	r.line("  Last changes:")
	for _, c := range shown {
		r.line("    %s", r.change(c))
	}
	if len(shown) < len(in.Changes) {
		r.line("    To see more, add -changes=%d.", len(in.Changes))
	} else if in.ChangesCut {
		r.line("    Earlier changes are omitted.")
	}
}

func (r *whyReport) change(c *client.Change) string {
	text := fmt.Sprintf("%s, index %d: %s", r.ago(c.Time), c.Index, describeChange(c))
	if c.Origin.Address == "" && c.Origin.Endpoint == reloadEndpoint {
		return text + " by a reload of agent " + cli.Printable(c.Origin.Node)
	}
	return text + ", " + cli.Origin(c.Origin).String()
}

// policyWeightField is the name under which servers report a change of the weight that a traffic
// policy gives an instance. Such a change has no other field.
const policyWeightField = "traffic policy weight"

// describeChange says what a change did to an instance, without the change's time and origin.
func describeChange(c *client.Change) string {
	if len(c.Fields) == 1 && c.Fields[0].Field == policyWeightField {
		return describePolicyWeight(c.Fields[0].Before, c.Fields[0].After)
	}
	text := cli.Printable(c.Kind)
	if c.CheckID != "" {
		text = fmt.Sprintf("check %s %s", cli.Printable(c.CheckID), strings.TrimPrefix(text, "check "))
	}
	for i, f := range c.Fields {
		if i > 0 {
			text += ";"
		}
		switch {
		case c.CheckID != "" && f.After != "":
			text += " " + cli.Printable(f.After)
		case c.CheckID != "":
		case f.Before == "":
			text += fmt.Sprintf(" %s %s", cli.Printable(f.Field), shortened(f.After))
		case f.After == "":
			text += fmt.Sprintf(" %s removed (was %s)", cli.Printable(f.Field), shortened(f.Before))
		default:
			text += fmt.Sprintf(" %s from %s to %s", cli.Printable(f.Field), shortened(f.Before), shortened(f.After))
		}
	}
	return text
}

// describePolicyWeight describes a change of the weight or percentage that a traffic policy gives
// an instance. before or after is "" if no rule of the policy matched the instance at that time.
func describePolicyWeight(before, after string) string {
	withUnit := func(value string) string {
		if strings.HasSuffix(value, "%") {
			return shortened(value)
		}
		return "weight " + shortened(value)
	}
	switch {
	case before == "":
		return "the traffic policy gave it " + withUnit(after)
	case after == "":
		return "the traffic policy stopped giving it " + withUnit(before)
	}
	return fmt.Sprintf("the traffic policy gave it %s instead of %s", withUnit(after), withUnit(before))
}

// removed writes how an instance was removed.
func (r *whyReport) removed(in *client.Instance) {
	text := "cause unknown"
	if len(in.Changes) > 0 {
		text = r.change(in.Changes[0])
	}
	r.line("  %s on %s (%s): %s.", cli.Printable(in.ServiceID), cli.Printable(in.Node), cli.Printable(hostPort(in.Address, in.Port)), text)
	if len(in.Changes) > 0 && in.Changes[0].Origin.Endpoint == fileSweepEndpoint {
		r.line("    A configuration file defines it, so it returns only with a reload or restart. Run on %s: muster reload", cli.Printable(in.Node))
	}
}

// describeWrite describes when a write happened and who made it.
func (r *whyReport) describeWrite(s client.Step) string {
	if s.Time == nil || s.Origin == nil {
		return fmt.Sprintf("at index %d; origin unknown: the %s.", s.Index, cli.Printable(s.Unknown))
	}
	return fmt.Sprintf("%s, at %s, %s.", r.ago(*s.Time), formatTime(*s.Time), cli.Origin(*s.Origin).String())
}

// since describes how long a status has lasted.
func (r *whyReport) since(s client.Step) string {
	if s.Time == nil {
		return fmt.Sprintf("since before index %d, where the history begins", r.response.History.Begins)
	}
	return fmt.Sprintf("for %s, since %s", formatDuration(r.now.Sub(*s.Time)), formatTime(*s.Time))
}

// when describes a future time, such as "in 5s, at ...". For a time that has passed, it returns
// "any moment now".
func (r *whyReport) when(t time.Time) string {
	if wait := t.Sub(r.now); wait > 0 {
		return fmt.Sprintf("in %s, at %s", formatDuration(wait), formatTime(t))
	}
	return "any moment now"
}

func (r *whyReport) ago(t time.Time) string { return formatDuration(r.now.Sub(t)) + " ago" }

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// formatDuration formats a duration in its two largest units.
func formatDuration(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
}

// hostPort joins an address and an optional port.
func hostPort(address string, port int) string {
	if port == 0 {
		return address
	}
	if address == "" { // the address is unknown if the node has been removed
		return fmt.Sprint("port ", port)
	}
	return net.JoinHostPort(address, strconv.Itoa(port))
}

// shortened truncates and escapes text.
func shortened(text string) string {
	return cli.Printable(wording.Shorten(text, shownOutput, " ..."))
}

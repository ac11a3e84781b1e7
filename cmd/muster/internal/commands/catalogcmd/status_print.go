package catalogcmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/wording"
)

const (
	// Without -all, "muster status" prints at most this many causes, faults and changes.
	// These limits let the first faults fit on a screen of 24 lines.
	statusCauses, statusFaults, statusChanges = 5, 5, 5
	// statusGaps is the maximum number of lines about what was not examined, unless -all is set.
	statusGaps = 3
	// statusNames is the maximum number of names that one line lists.
	statusNames = 4
	// statusNameWidth and statusOutputWidth are the numbers of characters after which a name in a
	// table and the output of a check are truncated.
	statusNameWidth, statusOutputWidth = 40, 120
	// statusFaultWidth is the number of characters after which the summary of a fault is truncated.
	statusFaultWidth = 300
)

// statusReport prints the overview of a datacenter for "muster status". All strings in the overview
// are untrusted, and must be escaped before they are printed.
type statusReport struct {
	*client.Overview
	out io.Writer
	all bool
	now time.Time
}

// printCatalog prints the counts of agents and instances, and the causes for which instances are
// unavailable.
func (r statusReport) printCatalog() {
	if r.agents(); !allServicesHidden(r.Overview) {
		r.totals()
		r.absentDrains()
		r.causes()
	}
}

func (r statusReport) line(format string, args ...any) {
	fmt.Fprintln(r.out, cli.Printable(fmt.Sprintf(format, args...)))
}

// table prints rows after an empty line.
func (r statusReport) table(rows [][]string) {
	for _, row := range rows {
		for i := range row {
			row[i] = cli.Printable(row[i])
		}
	}
	r.line("")
	cli.PrintTable(r.out, rows, cli.TableGap)
}

func (r statusReport) omitted(n int, one, many string) {
	switch {
	case n <= 0:
	case r.all:
		r.line("... and %s.", wording.Count(n, one, many))
	default:
		r.line("... and %s; use -all.", wording.Count(n, one, many))
	}
}

func (r statusReport) agents() {
	var counts []string
	if s := r.Servers; s.Total > 0 {
		counts = append(counts, fmt.Sprintf("%d of %s", s.Alive, wording.Count(s.Total, "server", "servers")))
	}
	if c := r.Clients; c.Total > 0 {
		counts = append(counts, fmt.Sprintf("%d of %s", c.Alive, wording.Count(c.Total, "client agent", "client agents")))
	}
	switch failed := failedAgents(r.Overview); {
	case failed > 0:
		r.line("%s: %s alive. Down: %s.", r.Datacenter, strings.Join(counts, " and "), wording.ListOf(slices.Concat(r.Servers.Failed, r.Clients.Failed), failed, statusNames))
	case len(counts) > 0:
		r.line("%s: %s alive.", r.Datacenter, strings.Join(counts, " and "))
	}
	if !r.KnownLeader {
		r.line("There is no leader. Instances are shown as they were %s ago. Run \"muster doctor\".", formatDuration(time.Duration(r.LastContactSeconds)*time.Second))
	}
	if r.Held > 0 {
		r.line("The servers have lost data. This agent holds %s that the counts omit. Run \"muster doctor\".", wording.Count(r.Held, "instance", "instances"))
	}
}

func (r statusReport) totals() {
	t := r.Totals
	r.line("%s, %d of %s available.", wording.Count(t.Services, "service", "services"), t.Available, wording.Count(t.Instances, "instance", "instances"))
}

func (r statusReport) causes() {
	shown := limited(r.Causes, statusCauses, r.all)
	if len(shown) == 0 {
		return
	}
	rows := [][]string{{"Service", "Available", "For", "Cause"}}
	for _, c := range shown {
		row := []string{wording.Count(c.ServiceCount, "service", "services"), "", r.duration(c), c.Text}
		details := []string{excerpt(c.Output, statusOutputWidth)}
		if c.ServiceCount == 1 && len(c.Services) == 1 {
			s := c.Services[0]
			row[0], row[1] = excerpt(s.Name, statusNameWidth), availability(s.Available, s.Total, s.FailOpen)
		} else {
			var services []string
			for _, s := range c.Services {
				services = append(services, excerpt(s.Name, statusNameWidth)+" "+availability(s.Available, s.Total, s.FailOpen))
			}
			details = append(details, wording.ListOf(services, c.ServiceCount, statusNames))
		}
		rows = append(rows, row)
		for _, detail := range details {
			if detail != "" {
				rows = append(rows, []string{"", "", "", "  " + detail})
			}
		}
	}
	r.table(rows)
	r.omitted(r.Totals.Causes-len(shown), "more cause", "more causes")
}

// duration formats how long a cause has lasted. It returns a range, such as "2m0s to 1h5m", if the
// cause began to affect its instances at clearly different times.
func (r statusReport) duration(c client.Cause) string {
	var longest string
	switch {
	case c.Since != nil:
		longest = formatDuration(r.now.Sub(*c.Since))
	case r.HistoryBegins != nil:
		longest = ">" + formatDuration(r.now.Sub(*r.HistoryBegins))
	default:
		return "unknown"
	}
	if c.Latest != nil && (c.Since == nil || c.Latest.Sub(*c.Since) > time.Minute) {
		return formatDuration(r.now.Sub(*c.Latest)) + " to " + longest
	}
	return longest
}

// services prints the table of services if -all is set. Otherwise it lists only the services that
// have canary instances.
func (r statusReport) services() {
	if !r.all {
		r.canaries()
		return
	}
	if len(r.Services) == 0 {
		return
	}
	rows := [][]string{{"Service", "Available", "Critical", "Warning", "Drained", "Canaries"}}
	for _, s := range r.Services {
		row := []string{excerpt(s.Name, statusNameWidth), availability(s.Available, s.Total, s.FailOpen)}
		for _, n := range []int{s.Critical, s.Warning, s.Drained, s.Canaries} {
			row = append(row, fmt.Sprint(n))
		}
		rows = append(rows, row)
	}
	r.table(rows)
	r.omitted(r.Totals.Services-len(r.Services), "more service", "more services")
}

func (r statusReport) canaries() {
	var names []string
	for _, s := range r.Services {
		if s.Canaries > 0 {
			names = append(names, fmt.Sprintf("%s (%d of %d)", excerpt(s.Name, statusNameWidth), s.Canaries, s.Total))
		}
	}
	if len(names) > 0 {
		r.line("")
		r.line("Canaries: %s.", wording.List(names, statusNames))
	}
}

func (r statusReport) changes() {
	rows := [][]string{{"Changed", "Service", "Change"}}
	for _, c := range limited(r.Changes, statusChanges, r.all) {
		rows = append(rows, []string{formatDuration(r.now.Sub(c.Time)) + " ago", cmp.Or(excerpt(c.Service, statusNameWidth), "-"), c.Text})
	}
	if len(rows) > 1 {
		r.table(rows)
	}
}

func availability(available, total int, failOpen bool) string {
	if failOpen {
		return fmt.Sprintf("%d of %d (fails open)", available, total)
	}
	return fmt.Sprintf("%d of %d", available, total)
}

// excerpt collapses text into a single line, and truncates it after width characters.
func excerpt(text string, width int) string {
	text = string([]rune(text)) // replaces invalid UTF-8
	return wording.Shorten(strings.Join(strings.Fields(text), " "), width, "...")
}

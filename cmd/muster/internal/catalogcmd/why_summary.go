package catalogcmd

import (
	"bufio"
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// shownNames is the number of names that a summary lists.
const shownNames = 3

// available writes the available instances. Unless r.all is set, those with the same notes share a summary.
func (r *whyReport) available() {
	var order []string
	alike := map[string][]*client.Instance{}
	for _, in := range r.registered {
		switch {
		case !in.DNS.Configured.Answered:
		case r.all || needsOwnBlock(in):
			r.instance(in)
		default:
			notes := r.render(func() { r.traffic(in); r.notes(in) })
			if alike[notes] == nil {
				order = append(order, notes)
			}
			alike[notes] = append(alike[notes], in)
		}
	}
	summarized := false
	for _, notes := range order {
		group := alike[notes]
		if len(group) == 1 {
			r.instance(group[0])
			continue
		}
		names := make([]string, len(group))
		for i, in := range group {
			names[i] = in.ServiceID + " on " + in.Node
		}
		r.line("")
		r.line("%d instances are available%s: %s.", len(group), reservation(group[0]), cli.Printable(firstNames(names)))
		if notes != "" {
			r.line("  For each of them:\n%s", strings.TrimSuffix(notes, "\n"))
		}
		summarized = true
	}
	if summarized {
		r.line("\nTo see each instance, add -all.")
	}
}

// needsOwnBlock reports whether a summary would hide a problem of an available instance.
func needsOwnBlock(in *client.Instance) bool {
	return !in.Passing.Answered || failsOpen(in) || len(in.Drains) > 0 || slices.ContainsFunc(in.Removal, urgent)
}

// render returns the lines that write produces.
func (r *whyReport) render(write func()) string {
	var text strings.Builder
	out := r.out
	r.out = bufio.NewWriter(&text)
	write()
	_ = r.out.Flush() // a strings.Builder does not fail
	r.out = out
	return text.String()
}

// firstNames lists the first names, and counts the others.
func firstNames(names []string) string {
	if len(names) <= shownNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shownNames], ", "), len(names)-shownNames)
}

func omittedByDNS(in *client.Instance) bool { return in.DNS.Omitted }

// outOfSync reports whether an instance is available according to a catalog entry that its agent cannot update.
func outOfSync(in *client.Instance) bool {
	return in.DNS.Configured.Answered && in.Local != nil && (in.Local.Refused || in.Local.Obstacle != nil)
}

// reservation qualifies the word "available" for an instance.
func reservation(in *client.Instance) string {
	switch {
	case omittedByDNS(in) && outOfSync(in):
		return ", but NOT IN DNS and NOT SYNCING"
	case omittedByDNS(in):
		return ", but NOT IN DNS"
	case outOfSync(in):
		return ", but NOT SYNCING"
	}
	return ""
}

// reservations qualifies the number of available instances.
func (r *whyReport) reservations() (list []string) {
	if slices.ContainsFunc(r.registered, failsOpen) {
		list = append(list, "the service is FAILING OPEN")
	}
	add := func(format string, applies func(*client.Instance) bool) {
		n := 0
		for _, in := range r.registered {
			if applies(in) {
				n++
			}
		}
		which := fmt.Sprintf("%d of them", n)
		switch {
		case n == 0:
			return
		case r.response.Answering == 1:
			which = "it"
		case r.response.Answering == n:
			which = "them"
		}
		list = append(list, fmt.Sprintf(format, cli.Printable(r.response.Agent), which))
	}
	add("the DNS of agent %s omits %s", omittedByDNS)
	add("agent %s cannot sync %s", outOfSync)
	return list
}

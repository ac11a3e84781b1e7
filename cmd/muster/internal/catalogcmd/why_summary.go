package catalogcmd

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

const (
	// shownNames is the number of names that a summary lists.
	shownNames = 3
	// shownBlocks is the number of instances of one sort that are shown in full, and shownRows the length of a list with one on each line.
	shownBlocks, shownRows = 4, 20
)

// blocks writes instances in full. If they are many, one stands for all with the same cause, and failed hosts come last.
func (r *whyReport) blocks(instances []*client.Instance, state string) {
	if r.all || len(instances) <= shownBlocks {
		for _, in := range instances {
			r.instance(in)
		}
		return
	}
	onLiveHost := func(in *client.Instance) bool { return !onFailedHost(in) }
	groups := groupBy(slices.DeleteFunc(slices.Clone(instances), onFailedHost), causeOf)
	shown := limited(groups, shownBlocks, false)
	for _, group := range shown {
		r.instance(group[0])
		r.others(group[1:], state+" with a similar cause")
	}
	r.others(slices.Concat(groups[len(shown):]...), state+" with other causes")
	if dead := slices.DeleteFunc(slices.Clone(instances), onLiveHost); len(dead) > 0 {
		r.instance(dead[0])
		r.others(dead[1:], "on failed hosts")
	}
}

// others names instances that are not shown in full.
func (r *whyReport) others(instances []*client.Instance, state string) {
	if len(instances) > 0 {
		r.line("\n%s %s: %s.", counted(len(instances), "more instance is", "more instances are"), state, instanceNames(instances))
		r.summarized = true
	}
}

func onFailedHost(in *client.Instance) bool {
	return slices.Contains(in.DNS.Configured.Checks, health.SerfHealth)
}

// causeOf returns what instances with a similar problem have in common. It omits digits, as those of addresses and times.
func causeOf(in *client.Instance) string {
	cause := fmt.Sprint(len(in.Drains) > 0, in.Traffic != nil && in.Traffic.Drained, in.Starting)
	for _, c := range in.Checks {
		if c.Status != "passing" {
			cause += strings.Join(strings.FieldsFunc(fmt.Sprintln(c.Scope, c.Type, c.Status, c.Notes, c.Output), unicode.IsDigit), "")
		}
	}
	return cause
}

// groupBy groups items by a key, in the order of each group's first.
func groupBy[T any](items []T, keyOf func(T) string) (groups [][]T) {
	positions := map[string]int{}
	for _, in := range items {
		key := keyOf(in)
		if _, ok := positions[key]; !ok {
			positions[key], groups = len(groups), append(groups, nil)
		}
		groups[positions[key]] = append(groups[positions[key]], in)
	}
	return groups
}

func instanceNames(instances []*client.Instance) string {
	names := make([]string, len(instances))
	for i, in := range instances {
		names[i] = in.ServiceID + " on " + in.Node
	}
	return cli.Printable(firstNames(names))
}

// available writes the available instances. Unless r.all is set, those with the same notes share a summary.
func (r *whyReport) available() {
	var special, plain []*client.Instance
	for _, in := range r.registered {
		switch {
		case !in.DNS.Configured.Answered:
		case r.all || needsOwnBlock(in) || (r.id != "" && len(r.registered) <= shownBlocks):
			special = append(special, in)
		default:
			plain = append(plain, in)
		}
	}
	r.blocks(special, "available")
	notesOf := func(in *client.Instance) string { return r.render(func() { r.traffic(in); r.notes(in) }) }
	groups := groupBy(plain, notesOf)
	shown := limited(groups, 2*shownBlocks, false)
	for _, group := range shown {
		if len(group) == 1 {
			r.instance(group[0])
			continue
		}
		r.line("\n%d instances are available%s: %s.", len(group), reservation(group[0]), instanceNames(group))
		if notes := notesOf(group[0]); notes != "" {
			r.line("  For each of them:\n%s", strings.TrimSuffix(notes, "\n"))
		}
		r.summarized = true
	}
	r.others(slices.Concat(groups[len(shown):]...), "available with other notes")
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
	if stale := slices.DeleteFunc(slices.Clone(r.unsynced), isRefusal); len(stale) > 0 {
		list = append(list, "the catalog may be out of date for "+cli.Printable(firstNames(nodesOf(stale))))
	}
	if slices.ContainsFunc(r.unsynced, isRefusal) {
		list = append(list, "a registration was rejected")
	}
	return list
}

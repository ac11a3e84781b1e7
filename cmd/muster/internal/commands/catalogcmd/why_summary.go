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
	"github.com/muster-sd/muster/internal/text/wording"
)

const (
	// shownNames is the number of names that a summary lists.
	shownNames = 3
	// shownBlocks is the maximum number of instances of one category, such as unavailable
	// instances, that are described in full. shownRows is the maximum length of a list that has one
	// line for each entry.
	shownBlocks, shownRows = 4, 20
)

// blocks describes instances in full. If there are more than shownBlocks and -all is not set, it
// describes only one instance for each cause, and names the others. The instances on failed hosts
// then form one group, which comes last. state is "available" or "unavailable".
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

// others writes one line that counts and names instances that are not described in full.
func (r *whyReport) others(instances []*client.Instance, state string) {
	if len(instances) > 0 {
		r.line("\n%s %s: %s.", wording.Count(len(instances), "more instance is", "more instances are"), state, instanceNames(instances))
		r.summarized = true
	}
}

func onFailedHost(in *client.Instance) bool {
	return slices.Contains(in.DNS.Configured.Checks, health.SerfHealth)
}

// causeOf returns a key that is equal for instances with a similar problem. It omits digits, so
// that check outputs that differ only in addresses or times get the same key.
func causeOf(in *client.Instance) string {
	var cause strings.Builder
	fmt.Fprint(&cause, len(in.Drains) > 0, in.Traffic != nil && in.Traffic.Drained, in.Starting)
	for _, c := range in.Checks {
		if c.Status != "passing" {
			cause.WriteString(strings.Join(strings.FieldsFunc(fmt.Sprintln(c.Scope, c.Type, c.Status, c.Notes, c.Output), unicode.IsDigit), ""))
		}
	}
	return cause.String()
}

// groupBy groups the items that have the same key. The groups are in the order in which their keys
// first appear.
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

// available writes the available instances. Unless r.all is set, instances that have the same notes
// are summarized together.
func (r *whyReport) available() {
	var special, plain []*client.Instance
	detailed := r.id != "" || r.changesGiven
	for _, in := range r.registered {
		switch {
		case !in.DNS.Configured.Answered:
		case r.all || needsOwnBlock(in) || (detailed && len(r.registered) <= shownBlocks):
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
		r.line("\n%d instances are available%s: %s.", len(group), availabilityCaveat(group[0]), instanceNames(group))
		if notes := notesOf(group[0]); notes != "" {
			r.line("  For each of them:\n%s", strings.TrimSuffix(notes, "\n"))
		}
		r.summarized = true
	}
	r.others(slices.Concat(groups[len(shown):]...), "available with other notes")
}

// needsOwnBlock reports whether an available instance must be described in full, because a summary
// would hide one of its problems.
func needsOwnBlock(in *client.Instance) bool {
	return !in.Passing.Answered || failsOpen(in) || len(in.Drains) > 0 || slices.ContainsFunc(in.Removal, isUrgentRemoval)
}

// render calls write, and returns what it has written to r.out instead of printing it.
func (r *whyReport) render(write func()) string {
	var text strings.Builder
	out := r.out
	r.out = bufio.NewWriter(&text)
	write()
	_ = r.out.Flush() // a strings.Builder does not fail
	r.out = out
	return text.String()
}

// firstNames joins up to shownNames names, and appends the number of the remaining names.
func firstNames(names []string) string {
	return wording.List(names, shownNames)
}

func omittedByDNS(in *client.Instance) bool { return in.DNS.Omitted }

// outOfSync reports whether the catalog lists an instance as available, but the instance's agent
// cannot update the catalog.
func outOfSync(in *client.Instance) bool {
	return in.DNS.Configured.Answered && in.Local != nil && (in.Local.Refused || in.Local.Obstacle != nil)
}

// availabilityCaveat returns a suffix for the word "available", such as ", but NOT IN DNS", if the
// instance has such a problem. Otherwise it returns "".
func availabilityCaveat(in *client.Instance) string {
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

// summaryCaveats returns the caveats that follow the number of available instances in the summary
// line, such as that the service is failing open.
func (r *whyReport) summaryCaveats() (list []string) {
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

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api"
)

// relation is what grouping needs to know about a finding, beyond its fields.
type relation struct {
	// effectOf has the nodes whose failure would explain the finding.
	effectOf []string
	// lost is the share of a service's instances that is unavailable.
	lost float64
	// terse is set if the summary adds nothing to the title of its kind but the node.
	terse bool
	// inOverview is set if the overview of the catalog shows the same fault.
	inOverview bool
	// needsSpace is set if full servers explain the finding.
	needsSpace bool
	// container is a name that the summary of several findings keeps, because they have no service to identify them.
	container string
}

// relate records a finding with its relation.
func (f *findings) relate(finding api.Finding, r relation) {
	finding = f.addOn(finding.Node, finding)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.relations == nil {
		f.relations = map[api.Finding]relation{}
	}
	f.relations[finding] = r
}

// casualty is a service with instances on failed nodes.
type casualty struct {
	service string
	nodes   []string
	// note describes it if no finding names these nodes. It may be empty.
	note string
}

func (f *findings) addCasualty(c casualty) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.casualties = append(f.casualties, c)
}

// noteAgent records a note that follows the name of an agent. Agents with the same note share it.
func (f *findings) noteAgent(check, node, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.agentNotes == nil {
		f.agentNotes = map[api.Note][]string{}
	}
	n := api.Note{Check: check, Text: text}
	f.agentNotes[n] = append(f.agentNotes[n], node)
}

// mergeNotes turns the notes of agents into ordinary ones.
func (f *findings) mergeNotes() {
	for _, n := range slices.SortedFunc(maps.Keys(f.agentNotes), compareNotes) {
		if nodes := distinct(f.agentNotes[n]); len(nodes) == 1 {
			f.note(n.Check, "Agent %s %s", nodes[0], n.Text)
		} else {
			f.note(n.Check, "Each of the agents %s %s", nameList(nodes), n.Text)
		}
	}
}

func compareNotes(a, b api.Note) int {
	return cmp.Or(cmp.Compare(a.Check, b.Check), cmp.Compare(a.Text, b.Text))
}

// group is the findings of one cause.
type group struct {
	own, effects []api.Finding
	services     []string
	// fix and command have a placeholder for the node.
	fix, command string
}

// groups divides the sorted findings by cause, and notes the casualties that belong to none.
func (f *findings) groups() []*group {
	type key struct {
		kind, fix, command string
		severity           api.Severity
	}
	var all []*group
	alike, failed := map[key]*group{}, map[string]*group{}
	place := func(finding api.Finding) *group {
		anyNode := strings.NewReplacer(nodeIdentity(finding.Node, f.datacenter), nodeIdentity("NODE", f.datacenter), forceLeave(finding.Node), forceLeave("NODE"), prune(finding.Node), prune("NODE"))
		k := key{finding.Kind, anyNode.Replace(finding.Fix), anyNode.Replace(finding.Command), finding.Severity}
		g := alike[k]
		if g == nil || kinds[finding.Kind].title == "" {
			g = &group{fix: k.fix, command: k.command}
			alike[k], all = g, append(all, g)
		}
		g.own = append(g.own, finding)
		return g
	}
	for _, finding := range f.found {
		if finding.Kind == kindNodeFailed.code {
			failed[finding.Node] = place(finding)
		}
	}
	allFailed := func(nodes []string) bool {
		return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(node string) bool { return failed[node] == nil })
	}
	var others []api.Finding
	for _, finding := range f.found {
		if nodes := f.relations[finding].effectOf; allFailed(nodes) {
			failed[nodes[0]].effects = append(failed[nodes[0]].effects, finding)
		} else if finding.Kind != kindNodeFailed.code {
			others = append(others, finding)
		}
	}
	roots, placed := f.rootsOf(others), make([]*group, len(others))
	for i, root := range roots {
		if root == i {
			placed[i] = place(others[i])
		}
	}
	for i, root := range roots {
		if root != i {
			placed[root].effects = append(placed[root].effects, others[i])
		}
	}
	for _, c := range f.casualties {
		for _, node := range c.nodes {
			if g := failed[node]; g != nil {
				g.services = append(g.services, c.service)
			}
		}
		if c.note != "" && !allFailed(c.nodes) {
			f.note(checkService, "%s", c.note)
		}
	}
	return all
}

// worst returns the most harmful finding of a group.
func (g *group) worst() api.Finding {
	return slices.MinFunc(slices.Concat(g.own[:1], first(g.effects, 1)), compareHarm)
}

// listCauses returns the causes of the sorted findings, the most harmful first.
func (f *findings) listCauses(groups []*group) (causes []api.Cause) {
	explainsMore := func(g *group) bool { return slices.Contains(f.causes, g.own[0]) }
	slices.SortStableFunc(groups, func(a, b *group) int {
		x, y := a.worst(), b.worst()
		return cmp.Or(trueFirst(explainsMore(a), explainsMore(b)), compareHarm(x, y), cmp.Compare(f.relations[y].lost, f.relations[x].lost),
			trueFirst(kinds[x.Kind].grantsAccess, kinds[y.Kind].grantsAccess),
			cmp.Compare(len(b.own)+len(b.effects), len(a.own)+len(a.effects)))
	})
	counts := map[string]int{}
	for _, g := range groups {
		counts[g.own[0].Kind]++
		if counts[g.own[0].Kind] <= maxPerCheck { // the limit of findings is then reported too
			causes = append(causes, f.describe(g))
		}
	}
	return causes
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

func (f *findings) describe(g *group) api.Cause {
	one := g.own[0]
	c := api.Cause{Severity: g.worst().Severity, Check: one.Check, Kind: one.Kind, Count: len(g.own) + len(g.effects),
		Summary: one.Summary, Fix: one.Fix, Command: one.Command, Services: g.services, Urgent: f.isUrgent(g), Deliberate: g.isDeliberate()}
	var hosts, details, quorum, effects []string
	for _, finding := range g.own {
		c.Nodes, c.Services, hosts = append(c.Nodes, finding.Node), append(c.Services, finding.Service), append(hosts, finding.RunOn)
		if len(g.own) > 1 && !f.relations[finding].terse {
			details = append(details, finding.Summary)
		}
	}
	for _, finding := range g.effects {
		if finding.Kind == kindQuorumAtRisk.code { // always quoted, because it rules out restarting another server
			quorum = append(quorum, finding.Summary)
		} else {
			effects = append(effects, finding.Summary)
		}
	}
	c.Nodes, c.Services, c.RunOn = distinct(c.Nodes), distinct(c.Services), nameList(distinct(hosts))
	c.Details = slices.Concat(examples(details, "similar findings"), quorum, examples(effects, "effects"))
	if len(g.own) > 1 {
		c.Summary = kinds[one.Kind].title + f.nameContainers(g)
	}
	if len(c.Nodes) > 1 {
		c.Fix, c.Command = g.fix, g.command
	}
	return c
}

// examples returns the first sentences, and one that counts the others.
func examples(sentences []string, what string) []string {
	if len(sentences) <= maxDetails+1 {
		return sentences
	}
	return append(sentences[:maxDetails], fmt.Sprintf("There are %d more %s.", len(sentences)-maxDetails, what))
}

// distinct returns the sorted names without repeated and empty ones.
func distinct(names []string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool { return name == "" })
}

// These parts of remedies name a node. A cause with several nodes has a placeholder instead.

func nodeIdentity(node, datacenter string) string {
	return "-node-identity=" + shellWord(node+":"+datacenter)
}
func forceLeave(node string) string { return "muster force-leave " + operand(node) }
func prune(node string) string      { return "muster force-leave -prune " + operand(node) }

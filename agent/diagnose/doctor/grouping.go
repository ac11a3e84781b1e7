package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/text/shell"
)

// relation holds the extra facts about a finding that are needed to group findings by cause, and
// that apitype.Finding has no fields for.
type relation struct {
	// effectOf lists the nodes whose failure would explain the finding. If all of them have failed,
	// the finding is shown as an effect of that failure.
	effectOf []string
	// lost is the fraction of the service's instances that is unavailable, from 0 to 1.
	lost float64
	// terse is set if the finding's summary only repeats the title of its kind with a node name. A
	// group of such findings does not quote their summaries.
	terse bool
	// inOverview is set if the health overview, which "muster status" also reads, shows the same
	// fault.
	inOverview bool
	// needsSpace is set if the servers' lack of disk space or memory would explain the finding.
	needsSpace bool
	// container is the name of the container that the finding is about. A group's summary lists
	// these names, because such findings have no service name to identify them.
	container string
}

// relate is like [findings.add], but also stores r, which controls how the finding is grouped.
func (f *findings) relate(finding apitype.Finding, r relation) {
	finding = f.addOn(finding.Node, finding)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.relations == nil {
		f.relations = map[apitype.Finding]relation{}
	}
	f.relations[finding] = r
}

// affectedService is a service that has instances on failed nodes.
type affectedService struct {
	service string
	nodes   []string
	// note describes the service's unavailable instances, and may be empty. It is added to the
	// diagnosis unless all of the nodes are already reported as failed.
	note string
}

func (f *findings) addAffectedService(c affectedService) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.affectedServices = append(f.affectedServices, c)
}

// noteAgent records a note about one agent. text is a sentence without its subject, such as "has a
// slow disk". If several agents have the same text, mergeNotes combines them into one note.
func (f *findings) noteAgent(check, node, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.agentNotes == nil {
		f.agentNotes = map[apitype.Note][]string{}
	}
	n := apitype.Note{Check: check, Text: text}
	f.agentNotes[n] = append(f.agentNotes[n], node)
}

// mergeNotes turns each text that noteAgent has recorded into one note that names all affected
// agents.
func (f *findings) mergeNotes() {
	for _, n := range slices.SortedFunc(maps.Keys(f.agentNotes), compareNotes) {
		if nodes := distinct(f.agentNotes[n]); len(nodes) == 1 {
			f.note(n.Check, "Agent %s %s", nodes[0], n.Text)
		} else {
			f.note(n.Check, "Each of the agents %s %s", nameList(nodes), n.Text)
		}
	}
}

func compareNotes(a, b apitype.Note) int {
	return cmp.Or(cmp.Compare(a.Check, b.Check), cmp.Compare(a.Text, b.Text))
}

// group holds the findings that have one cause. own has the findings that report the cause itself,
// and effects has those that result from it.
type group struct {
	own, effects []apitype.Finding
	services     []string
	// fix and command are the remedy that the findings share, with the placeholder NODE instead of
	// a node name.
	fix, command string
}

// groups divides f.found, which must be sorted, into groups with one cause each. It attaches each
// service with instances on a failed node to that node's group. If one of the service's nodes has
// no group, it also adds a note about the service.
func (f *findings) groups() []*group {
	type key struct {
		kind, fix, command string
		severity           apitype.Severity
	}
	var all []*group
	alike, failed := map[key]*group{}, map[string]*group{}
	place := func(finding apitype.Finding) *group {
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
	var others []apitype.Finding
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
	for _, c := range f.affectedServices {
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
func (g *group) worst() apitype.Finding {
	return slices.MinFunc(slices.Concat(g.own[:1], first(g.effects, 1)), compareHarm)
}

// listCauses sorts the groups with the most harmful first, and describes each one as an apitype.Cause.
// It returns at most maxPerCheck causes of one kind.
func (f *findings) listCauses(groups []*group) (causes []apitype.Cause) {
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
		// The caller reports this truncation, because the findings of this kind exceed the same
		// limit.
		if counts[g.own[0].Kind] <= maxPerCheck {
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

func (f *findings) describe(g *group) apitype.Cause {
	one := g.own[0]
	c := apitype.Cause{Severity: g.worst().Severity, Check: one.Check, Kind: one.Kind, Count: len(g.own) + len(g.effects),
		Summary: one.Summary, Fix: one.Fix, Command: one.Command, Services: g.services, Urgent: f.isUrgent(g), Deliberate: g.isDeliberate()}
	var hosts, details, quorum, effects []string
	for _, finding := range g.own {
		c.Nodes, c.Services, hosts = append(c.Nodes, finding.Node), append(c.Services, finding.Service), append(hosts, finding.RunOn)
		if len(g.own) > 1 && !f.relations[finding].terse {
			details = append(details, finding.Summary)
		}
	}
	for _, finding := range g.effects {
		// Always quote this effect in full, because it warns the operator not to restart another
		// server.
		if finding.Kind == kindQuorumAtRisk.code {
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

// examples shortens a list of sentences to the first maxDetails, followed by a sentence that counts
// the rest. what is the plural noun for that count. A list of up to maxDetails+1 sentences is
// returned unchanged.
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

// nodeIdentity, forceLeave and prune build the parts of remedies that contain a node name.
// [findings.groups] uses the same functions to replace that name with a placeholder, so that
// findings on several nodes can share a remedy.

func nodeIdentity(node, datacenter string) string {
	return "-node-identity=" + shell.Quote(node+":"+datacenter)
}
func forceLeave(node string) string { return "muster force-leave " + shell.Operand(node) }
func prune(node string) string      { return "muster force-leave -prune " + shell.Operand(node) }

package migratecmd

import (
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/health"
)

// agentCopies returns the names of Consul's agents whose copies -finish deletes.
func (p *pass) agentCopies() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.source.hosts)), func(name string) bool {
		return p.source.hosts[name].checks[health.SerfHealth] == nil || p.target.owns(name)
	})
}

// copiedInstances returns a line for each instance that the copy of h has.
func (h *host) copiedInstances(v verb, note string) (lines []line) {
	copied, _ := h.mirror(migration.FromConsul)
	for _, id := range slices.Sorted(maps.Keys(copied.services)) {
		lines = append(lines, line{v, "instance", h.node.Name + "/" + id, fmt.Sprintf("service %s, %s", copied.services[id].Name, note)})
	}
	return lines
}

// stranded returns the instances on Consul's live servers. Servers do not move, so these would
// disappear with -finish.
func (p *pass) stranded() (lines []line) {
	for _, name := range p.agentCopies() {
		if m := p.source.members[name]; m.live() && m.isServer() {
			lines = append(lines, p.source.hosts[name].copiedInstances(conflict,
				"on a Consul server; register it with a Muster agent, and deregister it in Consul")...)
		}
	}
	return lines
}

// warnStranded announces the refusal of -finish while there is still time to plan for it.
func (p *pass) warnStranded() {
	if lines := p.stranded(); len(lines) > 0 {
		p.warn("these instances must move before -finish:%s", formatSubjects(lines))
	}
}

// reportAgentCopies reports what -finish deletes.
func (p *pass) reportAgentCopies() {
	for _, name := range p.agentCopies() {
		h := p.source.hosts[name]
		p.report(remove, kindNode, h.node.Name, "the copy of a Consul agent")
		p.lines = append(p.lines, h.copiedInstances(remove, "with its node")...)
	}
}

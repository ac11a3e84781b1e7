package migratecmd

import (
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
)

// agentCopies returns the names of Consul's agents whose copies -finish deletes.
func (p *pass) agentCopies() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.source.hosts)), func(name string) bool {
		return p.source.hosts[name].checks[health.SerfHealth] == nil || p.target.owns(name)
	})
}

// copiedInstances returns an output line for each instance of h that the migration copies to
// Muster.
func (h *host) copiedInstances(v verb, note string) (lines []line) {
	copied, _ := h.mirror(migration.FromConsul)
	for _, id := range slices.Sorted(maps.Keys(copied.services)) {
		lines = append(lines, line{v, "instance", h.node.Name + "/" + id, fmt.Sprintf("service %s, %s", copied.services[id].Name, note)})
	}
	return lines
}

// stranded returns a conflict for each instance that is registered on a live Consul server.
// Consul's servers do not move to Muster, so -finish would delete the copies of these instances.
func (p *pass) stranded() (lines []line) {
	for _, name := range p.agentCopies() {
		if m := p.source.members[name]; m.live() && m.isServer() {
			lines = append(lines, p.source.hosts[name].copiedInstances(conflict,
				"on a Consul server; register it with a Muster agent, and deregister it in Consul")...)
		}
	}
	return lines
}

// warnStranded warns about instances on Consul's servers. They will make -finish fail, and an early
// warning gives the operator time to move them.
func (p *pass) warnStranded() {
	if lines := p.stranded(); len(lines) > 0 {
		p.warn("these instances must move before -finish:%s", formatSubjects(lines))
	}
}

// reportAgentCopies adds output lines for the nodes and instances that -finish deletes.
func (p *pass) reportAgentCopies() {
	for _, name := range p.agentCopies() {
		h := p.source.hosts[name]
		p.report(remove, kindNode, h.node.Name, "the copy of a Consul agent")
		p.lines = append(p.lines, h.copiedInstances(remove, "with its node")...)
	}
}

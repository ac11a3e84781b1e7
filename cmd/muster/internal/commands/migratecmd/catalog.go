package migratecmd

import (
	"cmp"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
)

const kindNode = "node"

// origin returns the value of the [migration.Mirror] metadata that labels nodes copied from this
// cluster.
func (s *side) origin() string {
	if s.client.isConsul {
		return migration.FromConsul
	}
	return migration.FromMuster
}

// marked reports whether h's node metadata labels it as a copy of a node in the other cluster.
func (s *side) marked(h *host) bool {
	mark := h.node.Meta[migration.Mirror]
	return mark != s.origin() && (mark == migration.FromConsul || mark == migration.FromMuster)
}

// owns reports whether the named node belongs to this cluster. That is the case if the node is a
// live member, is not labeled as a copy, or has a serfHealth check.
func (s *side) owns(name string) bool {
	h := s.hosts[name]
	return s.members[name].live() || (h != nil && (!s.marked(h) || h.checks[health.SerfHealth] != nil))
}

// compareCatalog plans the writes that copy the nodes of from into to, and that delete obsolete
// copies from to.
func (p *plan) compareCatalog(from, to *side) {
	// taken maps the IDs of to's own nodes to their names. Registering a copy with such an ID would
	// rename the existing node.
	taken := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(to.hosts)) {
		switch n := &to.hosts[name].node; {
		case to.owns(name):
			taken[n.ID] = n.Name
		case !from.owns(name):
			p.changeNode(to, remove, nodeChange{name: n.Name, deregister: []catalog.Deregister{{Node: n.Name}}})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(from.hosts)) {
		h, here, there := from.hosts[name], from.members[name], to.members[name]
		switch {
		case from.marked(h):
			// Skip a node that is labeled as a copy from the other cluster, so that it is not
			// copied back. The label also remains for a short time after the node's agent has
			// joined this cluster.
		case here.dead() && there.live(): // the host has moved; it is copied in the other direction
		case here.live() && there.dead():
			p.prune = append(p.prune, deadMember{to.client, there.Name})
			p.report(createOrUpdate(to.hosts[name] != nil), kindNode, h.node.Name, "in "+to.client.String()+", after a force-leave")
		case to.owns(name):
			if from.client.isConsul { // report the conflict in one direction only
				p.clash(h, "both sides have their own node with this name")
			}
		case there.dead(): // the leader would delete the copy or mark it as failed
			p.clash(h, to.client.String()+" has a left or failed member with this name")
		case h.node.ID != "" && taken[h.node.ID] != "":
			p.clash(h, "the node "+taken[h.node.ID]+" in "+to.client.String()+" has the same ID")
		default:
			copied, mesh := h.mirror(from.origin())
			for _, id := range mesh {
				p.report(skip, "instance", h.node.Name+"/"+id, noMesh)
			}
			p.changeNode(to, createOrUpdate(to.hosts[name] != nil), copied.changeFrom(cmp.Or(to.hosts[name], &host{})))
		}
	}
}

func (p *plan) clash(h *host, reason string) {
	p.clashes = append(p.clashes, p.report(conflict, kindNode, h.node.Name, reason))
}

func (p *plan) changeNode(to *side, v verb, change nodeChange) {
	if !to.client.isConsul {
		change.register = p.validRegistrations(change.register)
	}
	if len(change.register)+len(change.deregister) == 0 {
		return
	}
	if to.client.isConsul {
		p.report(v, kindNode, change.name, "in Consul")
		p.consulChanges = append(p.consulChanges, change)
		return
	}
	p.report(v, kindNode, change.name, "")
	for _, r := range change.register {
		p.edits = append(p.edits, func(b *migration.Import) { b.Register = append(b.Register, r) })
	}
	for _, d := range change.deregister {
		p.edits = append(p.edits, func(b *migration.Import) { b.Deregister = append(b.Deregister, d) })
	}
}

// validRegistrations returns the registrations of one node that Muster would accept, and reports
// the others as conflicts. It returns nil if the node itself or one of its node checks is invalid.
func (p *plan) validRegistrations(all []health.Register) (valid []health.Register) {
	for _, r := range all {
		switch err := r.Normalize(); {
		case err == nil:
			valid = append(valid, r)
		case r.Service != nil:
			p.reject("instance", r.Node.Name+"/"+r.Service.ID, err.Error())
		default:
			p.reject(kindNode, r.Node.Name, err.Error())
			return nil
		}
	}
	return valid
}

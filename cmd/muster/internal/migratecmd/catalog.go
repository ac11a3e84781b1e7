package migratecmd

import (
	"maps"
	"slices"

	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

const kindNode = "node"

// origin is the mark of copies whose original is on this side.
func (s *side) origin() string {
	if s.client.isConsul {
		return migration.FromConsul
	}
	return migration.FromMuster
}

// marked reports whether h carries the mark of a copy from the other side.
func (s *side) marked(h *host) bool {
	mark := h.node.Meta[migration.Mirror]
	return mark != s.origin() && (mark == migration.FromConsul || mark == migration.FromMuster)
}

// owns reports whether a node is a live member or an original on this side.
func (s *side) owns(name string) bool {
	h := s.hosts[name]
	return s.members[name].live() || (h != nil && (!s.marked(h) || h.checks[health.SerfHealth] != nil))
}

// compareCatalog plans the copies in one direction.
func (p *plan) compareCatalog(from, to *side) {
	taken := map[string]string{} // the names of originals by ID, which a registration would rename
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
		case from.marked(h): // a copy, or its agent has joined but not yet replaced it
		case here.dead() && there.live(): // the host has moved, so the other direction applies
		case here.live() && there.dead():
			p.prune = append(p.prune, deadMember{to.client, there.Name})
			p.report(createOrUpdate(to.hosts[name] != nil), kindNode, h.node.Name, "in "+to.client.String()+", after a force-leave")
		case to.owns(name):
			if from.client.isConsul { // report it once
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
			p.changeNode(to, createOrUpdate(to.hosts[name] != nil), copied.changeFrom(to.hosts[name]))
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

// validRegistrations rejects the instances that Muster would not accept, or all of them if the
// node or its checks are invalid.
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

package migratecmd

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/migration"
)

// host is a node with its instances and checks, each keyed by ID. Raft indexes and server-derived
// fields are cleared, so that hosts from Consul and Muster can be compared.
type host struct {
	node     catalog.Node
	services map[string]*catalog.Service
	checks   map[string]*health.Check
}

func newHost(n catalog.Node) *host {
	return &host{n, map[string]*catalog.Service{}, map[string]*health.Check{}}
}

// hosts is a catalog by node name in lower case.
type hosts map[string]*host

func hostsOf(c *migration.Contents) hosts {
	all := hosts{}
	for _, n := range c.Nodes {
		all.addNode(*n)
	}
	for _, s := range c.Services {
		all.addService(*s)
	}
	for _, check := range c.Checks {
		all.addCheck(*check)
	}
	return all
}

func (all hosts) addNode(n catalog.Node) {
	n.ID, n.CreateIndex, n.ModifyIndex = strings.ToLower(n.ID), 0, 0
	n.TrimAddresses()
	n.TaggedAddresses = nilIfEmpty(n.TaggedAddresses)
	if name := strings.ToLower(n.Name); all[name] == nil {
		all[name] = newHost(n)
	} else {
		all[name].node = n
	}
}

func (all hosts) addService(s catalog.Service) {
	if h := all[strings.ToLower(s.Node)]; h != nil {
		s.Node, s.Proxy, s.CreateIndex, s.ModifyIndex = "", nil, 0, 0
		s.TrimAddresses()
		s.FillPort()
		s.Meta, s.TaggedAddresses = nilIfEmpty(s.Meta), nilIfEmpty(s.TaggedAddresses)
		if s.Weights.Passing <= 0 { // apply the defaults that a registration would store
			s.Weights = catalog.Weights{Passing: 1, Warning: max(s.Weights.Warning, 1)}
		}
		h.services[s.ID] = &s
	}
}

func (all hosts) addCheck(c health.Check) {
	if h := all[strings.ToLower(c.Node)]; h != nil {
		c.Node, c.ServiceName, c.ServiceTags, c.CreateIndex, c.ModifyIndex = "", "", nil, 0, 0
		if c.Type == "" {
			c.Type = c.Definition.Kind()
		}
		h.checks[c.ID] = &c
	}
}

func nilIfEmpty[V any](m map[string]V) map[string]V {
	if len(m) == 0 {
		return nil
	}
	return m
}

// mirror returns the copy of h to register in the other cluster, labeled with origin. The copy
// omits service mesh instances, whose IDs are returned in mesh.
func (h *host) mirror(origin string) (copied *host, mesh []string) {
	copied = newHost(h.node)
	// A shared node (a node for instances without an agent) has no address, but a registration
	// requires one.
	copied.node.Address = cmp.Or(h.node.Address, "0.0.0.0")
	copied.node.Meta = map[string]string{}
	maps.Copy(copied.node.Meta, h.node.Meta)
	copied.node.Meta[migration.Mirror] = origin
	for id, s := range h.services {
		if s.Kind != "" {
			mesh = append(mesh, id)
		} else if !strings.EqualFold(s.Name, catalog.ServerService) {
			instance := *s
			if origin == migration.FromMuster { // write back only the default port, which every Consul understands
				instance.Ports = nil
			}
			copied.services[id] = &instance
		}
	}
	for id, c := range h.checks {
		switch {
		case id == health.SerfHealth:
			// Rename the check, because a leader deletes any node that has a serfHealth check but
			// is not a gossip member.
			renamed := *c
			renamed.ID = migration.Mirror
			copied.checks[renamed.ID] = &renamed
		case id != migration.Mirror && (c.ServiceID == "" || copied.services[c.ServiceID] != nil):
			copied.checks[id] = c
		}
	}
	slices.Sort(mesh)
	return copied, mesh
}

// dropNewerFields removes informational fields that older versions of Consul reject.
func (all hosts) dropNewerFields() {
	for _, h := range all {
		for _, c := range h.checks {
			c.Interval, c.Timeout = "", ""
		}
	}
}

// nodeChange holds the catalog writes for one node. The registrations are applied before the
// deregistrations.
type nodeChange struct {
	name       string
	register   []health.Register
	deregister []catalog.Deregister
}

// changeFrom returns the writes that turn old into h. Node checks are written before the instances,
// and each instance is written or deleted together with its checks. An unhealthy instance therefore
// never looks healthy between two writes.
func (h *host) changeFrom(old *host) nodeChange {
	change := nodeChange{name: h.node.Name}
	checks := map[string][]health.Check{} // by instance ID; "" is the node
	differs := map[string]bool{"": !h.node.Equal(&old.node)}
	for id, s := range h.services {
		differs[id] = old.services[id] == nil || !s.Equal(old.services[id])
	}
	for id, c := range h.checks {
		differs[c.ServiceID] = differs[c.ServiceID] || old.checks[id] == nil || !c.Equal(old.checks[id])
	}
	for _, c := range h.checks {
		if differs[c.ServiceID] {
			checks[c.ServiceID] = append(checks[c.ServiceID], *c)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(differs)) {
		if differs[id] {
			change.register = append(change.register, health.Register{Node: h.node, Service: h.services[id], Checks: checks[id]})
		}
	}
	for id := range old.services {
		if h.services[id] == nil {
			change.deregister = append(change.deregister, catalog.Deregister{Node: change.name, ServiceID: id})
		}
	}
	for id, c := range old.checks {
		if h.checks[id] == nil && (c.ServiceID == "" || h.services[c.ServiceID] != nil) {
			change.deregister = append(change.deregister, catalog.Deregister{Node: change.name, CheckID: id})
		}
	}
	return change
}

package self

import (
	"slices"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/host"
	"github.com/muster-sd/muster/agent/internal/wan"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/version"
	"github.com/muster-sd/muster/api"
	"github.com/muster-sd/muster/catalog"
)

// Describer tells clients what this agent is, and has.
type Describer struct {
	Config *config.Config
	Pool   *membership.Members
	WAN    *wan.Pool // may be nil
	// Replica is a server's state; nil on a client agent.
	Replica *replica.Store
	// Autopilot and Sessions are what the leader knows; nil on a client agent.
	Autopilot *leader.Autopilot
	Sessions  *leader.Sessions
	Local     Registry
	// Copies are what the answers of servers came to that this agent keeps true.
	Copies *forward.CopyCounts
	Certs  *certs.Store
	// Node returns the agent's node as it must stand in the catalog now.
	Node func() *catalog.Node
	// Debug reports whether enable_debug is on now.
	Debug func() bool
	// Running returns the configuration of the last reload. Nil stands for Config.
	Running func() *config.Config
}

// Registry counts what is registered with this agent.
type Registry interface{ Stats() map[string]string }

// Members lists the members of the pool.
func (d *Describer) Members() []api.Member {
	var out []api.Member
	for _, m := range d.Pool.Pool.Members() {
		out = append(out, asMember(m))
	}
	return out
}

// MembersWAN lists the servers of all datacenters. It returns nil if this agent is not in a WAN pool.
func (d *Describer) MembersWAN() []api.Member {
	if d.WAN == nil {
		return nil
	}
	var out []api.Member
	for _, s := range d.WAN.Members() {
		out = append(out, asMember(s.Member))
	}
	return out
}

// Host describes the machine, and the disk of the data directory.
func (d *Describer) Host() api.Host { return host.Describe(d.Config.DataDir) }

func asMember(m gossip.Member) api.Member {
	return api.Member{
		Name: m.Name, Addr: m.Addr.String(), Port: m.Port, Tags: m.Tags, Status: int(m.Status),
		ProtocolMin: gossip.ProtocolMin, ProtocolMax: gossip.ProtocolMax, ProtocolCur: gossip.ProtocolCur,
		DelegateMin: gossip.DelegateMin, DelegateMax: gossip.DelegateMax, DelegateCur: gossip.DelegateCur,
	}
}

// Self describes this agent.
func (d *Describer) Self() api.Self {
	c := d.Config
	date := ""
	if t := version.Date(); !t.IsZero() {
		date = t.Format("2006-01-02T15:04:05Z")
	}
	return api.Self{
		Datacenter: c.Datacenter, PrimaryDatacenter: c.PrimaryDatacenter,
		NodeName: c.NodeName, NodeID: d.Pool.ID, Server: c.Server,
		Version: version.Consul, Revision: version.Revision(), BuildDate: date, MusterVersion: version.Muster,
		Meta: d.Node().Meta, Debug: d.debugConfig(), Stats: d.stats(), Member: asMember(d.Pool.Self()),
		Coordinate: d.coordinate(),
	}
}

// coordinate is where this agent stands in the network, or nil if nobody is to know.
func (d *Describer) coordinate() *catalog.Coordinate {
	all := d.Pool.Coordinates()
	i := slices.IndexFunc(all, func(c catalog.Coordinate) bool { return c.Node == d.Config.NodeName })
	if i < 0 || d.Config.DisableCoordinates {
		return nil
	}
	return &all[i]
}

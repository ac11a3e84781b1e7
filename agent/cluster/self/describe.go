package self

import (
	"slices"
	"sync/atomic"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/cluster/leader"
	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/gossip/wan"
	"github.com/muster-sd/muster/agent/process/host"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/clientcache"
	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/version"
)

// Describer reports this agent's configuration, gossip members, statistics and gauges.
type Describer struct {
	Config *config.Config
	Pool   *membership.Members
	WAN    *wan.Pool
	// Replica is a server's copy of the replicated state. It is nil on a client agent.
	Replica *replica.Store
	// Autopilot and Sessions provide the server health and the number of session TTLs, which only
	// the leader knows. They are not used on a client agent.
	Autopilot *leader.Autopilot
	Sessions  *leader.Sessions
	Local     Registry
	// CacheCounts holds the counters of the agent's discovery caches.
	CacheCounts *clientcache.Counts
	Certs       *certs.Store
	// Node holds the agent's node as it should currently appear in the catalog.
	Node    *atomic.Pointer[catalog.Node]
	Running *config.Running
}

// Registry reports the numbers of services and checks that are registered with this agent.
type Registry interface{ Stats() map[string]string }

// Members lists the members of the LAN gossip pool.
func (d *Describer) Members() []apitype.Member {
	var out []apitype.Member
	for _, m := range d.Pool.Pool.Members() {
		out = append(out, asMember(m))
	}
	return out
}

// MembersWAN lists the servers of all datacenters. It returns nil if this agent is not in a WAN pool.
func (d *Describer) MembersWAN() []apitype.Member {
	var out []apitype.Member
	for _, s := range d.WAN.Members() {
		out = append(out, asMember(s.Member))
	}
	return out
}

// Host describes the machine, and the disk of the data directory.
func (d *Describer) Host() apitype.Host { return host.Describe(d.Config.DataDir) }

func asMember(m gossip.Member) apitype.Member {
	return apitype.Member{
		Name: m.Name, Addr: m.Addr.String(), Port: m.Port, Tags: m.Tags, Status: int(m.Status),
		ProtocolMin: gossip.ProtocolMin, ProtocolMax: gossip.ProtocolMax, ProtocolCur: gossip.ProtocolCur,
		DelegateMin: gossip.DelegateMin, DelegateMax: gossip.DelegateMax, DelegateCur: gossip.DelegateCur,
	}
}

// Self describes this agent.
func (d *Describer) Self() apitype.Self {
	c := d.Config
	date := ""
	if t := version.Date(); !t.IsZero() {
		date = t.Format("2006-01-02T15:04:05Z")
	}
	return apitype.Self{
		Datacenter: c.Datacenter, PrimaryDatacenter: c.PrimaryDatacenter,
		NodeName: c.NodeName, NodeID: d.Pool.ID, Server: c.Server,
		Version: version.Consul, Revision: version.Revision(), BuildDate: date, MusterVersion: version.Muster,
		Meta: d.Node.Load().Meta, Debug: d.debugConfig(), Stats: d.stats(), Member: asMember(d.Pool.Self()),
		Coordinate: d.coordinate(),
	}
}

// coordinate returns this agent's network coordinate. It returns nil if the agent has none, or if
// coordinates are disabled.
func (d *Describer) coordinate() *catalog.Coordinate {
	all := d.Pool.Coordinates()
	i := slices.IndexFunc(all, func(c catalog.Coordinate) bool { return c.Node == d.Config.NodeName })
	if i < 0 || d.Config.DisableCoordinates {
		return nil
	}
	return &all[i]
}

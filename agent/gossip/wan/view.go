package wan

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

// view is an immutable summary of the WAN gossip pool. It has one cluster for each datacenter name,
// and one entry for each server.
type view struct {
	// holders maps each datacenter to the cluster that holds the name.
	holders map[string]claim
	// members lists the servers of all datacenters, without the superseded entries.
	members []Server
	// servers are the members that may receive requests, by datacenter. A server without a cluster
	// ID is included only if no server of its datacenter has one.
	servers map[string][]Server
	// superseded lists the gossip members that the view hides: servers of a cluster that does not
	// hold its datacenter name, and older entries with the name or node ID of a listed server.
	superseded []gossip.Member
}

// newView builds a view from the members of the gossip pool. previous has the holders of the
// previous view.
func newView(members []gossip.Member, self gossip.Member, previous map[string]claim) *view {
	// Sort by preference, because only the first of several members with the same name or node ID
	// is listed.
	slices.SortFunc(members, func(a, b gossip.Member) int {
		return cmp.Or(trueFirst(a.Name == self.Name, b.Name == self.Name), trueFirst(alive(a), alive(b)),
			b.Since.Compare(a.Since), strings.Compare(a.Name, b.Name))
	})
	v := &view{holders: chooseHolders(members, previous), servers: map[string][]Server{}}
	if id := cluster(self); id != "" {
		v.holders[datacenter(self)] = claim{Datacenter: datacenter(self), Cluster: id}
	}
	type node struct{ datacenter, id string }
	names, nodes := map[string]bool{}, map[node]bool{}
	list := func(m gossip.Member) {
		s, holder := newServer(m), v.holders[datacenter(m)].Cluster
		if (cluster(m) != "" && cluster(m) != holder) || names[s.Name] || nodes[node{s.Datacenter, s.ID}] {
			v.superseded = append(v.superseded, m)
			return
		}
		names[s.Name], nodes[node{s.Datacenter, s.ID}] = true, true
		v.members = append(v.members, s)
		if m.Status != gossip.Left && cluster(m) == holder {
			v.servers[s.Datacenter] = append(v.servers[s.Datacenter], s)
		}
	}
	// List servers with a cluster ID first, so that a server without one cannot hide them.
	for _, known := range []bool{true, false} {
		for _, m := range members {
			if known == (cluster(m) != "" || m.Name == self.Name) {
				list(m)
			}
		}
	}
	return v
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

// view returns the current view.
func (p *Pool) view() *view {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gossip == nil {
		return p.current
	}
	// Call Self only to wait for the lock of the member table. That lock is held until all
	// subscribers, including p.stale, have been notified of a change. Without the wait, another
	// subscriber could wake up first, and get the view from before the change. Otherwise another
	// subscriber could wake up first, and get the view from before the change.
	p.gossip.Self()
	select {
	case <-p.stale:
		p.current = newView(p.gossip.Members(), p.gossip.Self(), p.current.holders)
	default:
	}
	return p.current
}

// Members lists the servers of all datacenters, including those that failed or left.
// The caller must not modify the result.
func (p *Pool) Members() []Server { return p.view().members }

// Servers lists the servers of a datacenter that have not left, live ones first. It is empty if the
// datacenter is unknown. The caller must not modify the result.
func (p *Pool) Servers(dc string) []Server { return p.view().servers[dc] }

// Datacenters lists the local datacenter, and then the others by median round-trip time. Those
// without a measurement come last, by name.
func (p *Pool) Datacenters() []string {
	distances := map[string]time.Duration{}
	for dc, servers := range p.view().servers {
		distances[dc] = p.medianRTT(servers)
	}
	distances[p.config.Datacenter] = 0
	return slices.SortedFunc(maps.Keys(distances), func(a, b string) int {
		return cmp.Or(cmp.Compare(distances[a], distances[b]), strings.Compare(a, b))
	})
}

func (p *Pool) medianRTT(servers []Server) time.Duration {
	var measured []time.Duration
	for _, s := range servers {
		if rtt, ok := p.gossip.RTT(s.wire.Name); ok && alive(s.Member) {
			measured = append(measured, rtt)
		}
	}
	if len(measured) == 0 {
		return math.MaxInt64
	}
	slices.Sort(measured)
	return measured[len(measured)/2]
}

// RemoteServers lists the servers of the other datacenters.
func (p *Pool) RemoteServers() (servers []gossip.Member) {
	for _, s := range p.Members() {
		if s.Datacenter != p.config.Datacenter {
			servers = append(servers, s.Member)
		}
	}
	return servers
}

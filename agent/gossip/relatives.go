package gossip

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/muster-sd/muster/agent/incident"
)

// Relative is a live server of another cluster that a recovery has separated from this agent's.
type Relative struct {
	Name, Cluster string
	Address       netip.AddrPort
	Seen          time.Time
	// Successor is set if its cluster was recovered from the data of this one or of its predecessor, and is not known as a rival.
	Successor bool
	// Verdict says which side client agents use.
	Verdict string
}

// related reports whether two servers belong to different clusters that a recovery has separated.
func related(a, b map[string]string) bool {
	if a[ClusterTag] == "" || b[ClusterTag] == "" || a[ClusterTag] == b[ClusterTag] {
		return false
	}
	return a[PredecessorTag] == b[ClusterTag] || b[PredecessorTag] == a[ClusterTag] || a[PredecessorTag] != "" && a[PredecessorTag] == b[PredecessorTag]
}

// verdict compares the numbers of client agents in the clusters of two servers.
func verdict(one string, ofOne int, other string, ofOther int) string {
	switch {
	case ofOne == 0 && ofOther > 0:
		return fmt.Sprintf("server %s stands apart: its cluster has no client agents, and that of %s has %d", one, other, ofOther)
	case ofOther == 0 && ofOne > 0:
		return verdict(other, ofOther, one, ofOne)
	}
	return fmt.Sprintf("find out which cluster your clients use: that of %s has %d client agents, and that of %s has %d", one, ofOne, other, ofOther)
}

// noteRelatives records the relatives among the members of another pool. It takes the mutex.
func (f *foreignClusters) noteRelatives(nodes []*memberlist.Node) {
	var servers []candidate
	clients := map[string]int{}
	for _, n := range nodes {
		switch c, err := candidateOf(n); {
		case err != nil, n.State != memberlist.StateAlive, c.at == f.self.at, !f.self.foreign(c.meta.tags):
		case c.isServer():
			servers = append(servers, c)
		default:
			clients[c.meta.tags[ClusterTag]]++
		}
	}
	if len(servers) == 0 {
		return
	}
	f.table.mu.Lock()
	defer f.table.mu.Unlock()
	ours, own := f.ownSide()
	f.expireRelatives()
	for _, c := range servers {
		if _, known := f.relatives[c.at]; !related(ours.meta.tags, c.meta.tags) || !known && len(f.relatives) >= maxRelatives {
			continue
		}
		id := c.meta.tags[ClusterTag]
		r := Relative{
			Name: c.name, Cluster: id, Address: c.at, Seen: time.Now(), Verdict: verdict(c.name, clients[id], ours.name, own),
			Successor: id != ours.meta.tags[PredecessorTag] && !slices.Contains(f.self.rivals(), shortID(id)),
		}
		if f.relatives[c.at].Verdict != r.Verdict && !f.follows(c) {
			f.logger.Warn("a recovery has left two clusters, which cannot be merged", "member", r.Name, "address", r.Address, "reason", r.Verdict,
				"fix", "stop the servers that clients do not use, keep their data, and see docs/recovery.md#a-server-that-stands-apart", incident.Probed.Attr())
		}
		f.relatives[c.at] = r
	}
}

// ownSide returns a server of this agent's cluster, which is this one if possible, and the number of its client agents.
func (f *foreignClusters) ownSide() (server candidate, clients int) {
	for _, r := range f.table.records {
		switch {
		case r.status != Alive || r.meta.tags[ClusterTag] != f.self.cluster():
		case !r.isServer():
			clients++
		case server.name == "" || r.name < server.name:
			server = r.candidate()
		}
	}
	if f.self.server {
		server = f.self.candidate()
	}
	return server, clients
}

// expireRelatives forgets the relatives that no longer respond, or have joined this cluster.
func (f *foreignClusters) expireRelatives() {
	maps.DeleteFunc(f.relatives, func(at netip.AddrPort, r Relative) bool {
		member := f.table.records[r.Name]
		joined := member != nil && member.status == Alive && member.addrPort() == at
		return joined || r.Cluster == f.self.cluster() || time.Since(r.Seen) > relativeIntervals*f.timing.ReconnectInterval
	})
}

// Relatives returns the relatives that this agent has met recently, the latest first.
func (p *Pool) Relatives() []Relative {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.foreign.expireRelatives()
	return slices.SortedFunc(maps.Values(p.foreign.relatives), func(a, b Relative) int { return b.Seen.Compare(a.Seen) })
}

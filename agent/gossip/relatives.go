package gossip

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/muster-sd/muster/agent/incident"
)

// Relative is a live server of another cluster. Unless it is Unrelated, a recovery has separated that cluster from this agent's.
type Relative struct {
	Name, Cluster string
	Address       netip.AddrPort
	Seen          time.Time
	// Successor is set if its cluster is a later history than this one.
	Successor bool
	// Verdict says which side client agents use.
	Verdict string
	// ID is its node ID, and ServerAddress that of its server port.
	ID, ServerAddress string
	// Recovered is [Member.Recovered].
	Recovered time.Time
	// Unrelated is set if the clusters share no known past.
	Unrelated bool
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

// noteRelatives records the servers of other clusters among the members of another pool. It takes the mutex.
func (f *foreignClusters) noteRelatives(nodes []*memberlist.Node) {
	var servers []candidate
	clients := map[string]int{}
	for _, n := range nodes {
		switch c, err := candidateOf(n); {
		case err != nil, n.State != memberlist.StateAlive, c.at == f.self.at, !f.self.foreign(c.meta.tags), c.meta.tags["dc"] != f.self.datacenter || c.meta.wan:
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
	f.noteServers(servers, clients)
}

// noteServers records servers of other clusters, given the numbers of client agents by cluster.
func (f *foreignClusters) noteServers(servers []candidate, clients map[string]int) {
	ours, own := f.ownSide()
	f.expireRelatives()
	for _, c := range servers {
		tags := c.meta.tags
		r := Relative{
			Name: c.name, ID: tags["id"], Cluster: tags[ClusterTag], Address: c.at, ServerAddress: serverAddress(c.at, tags), Seen: time.Now(),
			Verdict:   verdict(c.name, clients[tags[ClusterTag]], ours.name, own),
			Unrelated: !related(ours.meta.tags, tags), Successor: succeeds(tags, ours.meta.tags), Recovered: recoveredAt(tags),
		}
		old, known := f.relatives[c.at]
		if !known && len(f.relatives) >= maxRelatives && !r.Unrelated {
			maps.DeleteFunc(f.relatives, func(_ netip.AddrPort, r Relative) bool { return r.Unrelated })
		}
		if !known && len(f.relatives) >= maxRelatives {
			continue
		}
		if old.Verdict != r.Verdict && !r.Unrelated && !f.willFollow(c) {
			f.logger.Warn("a recovery has left two clusters, which cannot be merged", "member", r.Name, "address", r.Address, "reason", r.Verdict,
				"fix", "if neither stops by itself, see docs/recovery.md#two-clusters", incident.Probed.Attr())
		}
		f.relatives[c.at] = r
	}
}

// serverAddress returns the address of the server port of a member with a gossip address.
func serverAddress(at netip.AddrPort, tags map[string]string) string {
	return net.JoinHostPort(at.Addr().String(), tags["port"])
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
		joined := member != nil && member.status == Alive && member.addrPort() == at && !f.self.foreign(member.meta.tags)
		return joined || r.Cluster == f.self.cluster() || time.Since(r.Seen) > relativeIntervals*f.timing.ReconnectInterval
	})
}

// OtherClusters returns the servers of other clusters that this agent has met recently, the latest first.
func (p *Pool) OtherClusters() []Relative {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.foreign.expireRelatives()
	return slices.SortedFunc(maps.Values(p.foreign.relatives), func(a, b Relative) int { return b.Seen.Compare(a.Seen) })
}

// Relatives returns those of [Pool.OtherClusters] that a recovery has separated from this agent.
func (p *Pool) Relatives() []Relative {
	return slices.DeleteFunc(p.OtherClusters(), func(r Relative) bool { return r.Unrelated })
}

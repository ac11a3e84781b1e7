package gossip

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/muster-sd/muster/internal/incident"
)

// ForeignServer is a live server of another cluster that this agent has met. Unless Unrelated is set,
// both clusters have a common origin, and were separated by a disaster recovery.
type ForeignServer struct {
	Name, Cluster string
	Address       netip.AddrPort
	Seen          time.Time
	// Successor is true if the server's cluster supersedes this agent's cluster; see
	// [Member.Succeeds].
	Successor bool
	// Comparison is a sentence for operators that compares the numbers of client agents in the two
	// clusters.
	Comparison string `json:"Verdict"`
	// ID is the server's node ID, and ServerAddress is the address of its RPC port.
	ID, ServerAddress string
	// Recovered is when the server's cluster was recovered; see [Member.Recovered].
	Recovered time.Time
	// Unrelated is true if the two clusters have no known common origin.
	Unrelated bool
}

// compareClients returns the text of [ForeignServer.Comparison], given the names of two servers and the number of
// client agents in each server's cluster.
func compareClients(one string, ofOne int, other string, ofOther int) string {
	switch {
	case ofOne == 0 && ofOther > 0:
		return fmt.Sprintf("server %s stands apart: its cluster has no client agents, and that of %s has %d", one, other, ofOther)
	case ofOther == 0 && ofOne > 0:
		return compareClients(other, ofOther, one, ofOne)
	}
	return fmt.Sprintf("find out which cluster your clients use: that of %s has %d client agents, and that of %s has %d", one, ofOne, other, ofOther)
}

// noteRelatives records the live servers of other clusters in the member list that the other side
// of a join has sent. It locks the table's mutex itself.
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

// noteServers records servers of other clusters in f.relatives, and warns about those of related
// clusters. clients has the number of client agents for each cluster ID.
func (f *foreignClusters) noteServers(servers []candidate, clients map[string]int) {
	ours, own := f.ownSide()
	f.expireRelatives()
	for _, c := range servers {
		tags := c.meta.tags
		r := ForeignServer{
			Name: c.name, ID: tags["id"], Cluster: tags[ClusterTag], Address: c.at, ServerAddress: serverAddress(c.at, tags), Seen: time.Now(),
			Comparison: compareClients(c.name, clients[tags[ClusterTag]], ours.name, own),
			Unrelated:  !related(ours.meta.tags, tags), Successor: succeeds(tags, ours.meta.tags), Recovered: recoveredAt(tags),
		}
		old, known := f.relatives[c.at]
		if !known && len(f.relatives) >= maxRelatives && !r.Unrelated {
			maps.DeleteFunc(f.relatives, func(_ netip.AddrPort, r ForeignServer) bool { return r.Unrelated })
		}
		if !known && len(f.relatives) >= maxRelatives {
			continue
		}
		if old.Comparison != r.Comparison && !r.Unrelated && !f.willFollow(c) {
			f.logger.Warn("a recovery has left two clusters, which cannot be merged", "member", r.Name, "address", r.Address, "reason", r.Comparison,
				"fix", "if neither stops by itself, see docs/operations/recovery.md#two-clusters", incident.Probed.Attr())
		}
		f.relatives[c.at] = r
	}
}

// serverAddress returns the address of a server's RPC port, given its gossip address and its tags.
func serverAddress(at netip.AddrPort, tags map[string]string) string {
	return net.JoinHostPort(at.Addr().String(), tags["port"])
}

// ServerAddress returns the address of a server's RPC port.
func (m *Member) ServerAddress() string { return serverAddress(m.AddrPort(), m.Tags) }

// ownSide returns a live server of this agent's cluster, and the number of live client agents in
// that cluster. If this agent is a server, it returns itself.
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

// expireRelatives forgets the servers of other clusters that have not been seen recently, or that
// now belong to this agent's cluster.
func (f *foreignClusters) expireRelatives() {
	maps.DeleteFunc(f.relatives, func(at netip.AddrPort, r ForeignServer) bool {
		member := f.table.records[r.Name]
		joined := member != nil && member.status == Alive && member.addrPort() == at && !f.self.foreign(member.meta.tags)
		return joined || r.Cluster == f.self.cluster() || time.Since(r.Seen) > relativeIntervals*f.timing.ReconnectInterval
	})
}

// OtherClusters returns the servers of other clusters that this agent has met recently, the latest first.
func (p *Pool) OtherClusters() []ForeignServer {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.foreign.expireRelatives()
	return slices.SortedFunc(maps.Values(p.foreign.relatives), func(a, b ForeignServer) int { return b.Seen.Compare(a.Seen) })
}

// ForeignServers returns the servers among [Pool.OtherClusters] whose cluster has a common origin with
// this agent's cluster.
func (p *Pool) ForeignServers() []ForeignServer {
	return slices.DeleteFunc(p.OtherClusters(), func(r ForeignServer) bool { return r.Unrelated })
}

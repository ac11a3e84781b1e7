package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/incident"
)

// errForeign says that a member belongs to another cluster.
var errForeign = incident.OtherCluster.Mark(errors.New("clusters cannot be merged"))

// textMove is how any agent can be moved to another cluster.
const textMove = "Before you change a server, compare the data of both clusters with muster doctor. To move an agent, stop it and start it with an empty data directory; keep a server's old one, which may be the only copy of its data"

// howToMove says what has to be done for a member of another cluster to become one of
// this one.
func howToMove(tags map[string]string) string {
	if tags["role"] == RoleClient {
		return textMove + "; a client agent moves automatically once its cluster has no live servers"
	}
	return textMove
}

// foreignClusters drops members that turn out to belong to another cluster: their pool
// and this one met before either knew. Its methods need the table's mutex, which also
// guards its fields, but for those that say that they take it.
type foreignClusters struct {
	*common
	admission *admission
	blocked   *blocklist

	droppedAddrs map[netip.AddrPort]dropped // where those were who were dropped
	relatives    map[netip.AddrPort]Relative
	lingering    members // dropped members that memberlist still considers alive
}

// dropped is a member of another cluster that was a member here for a while.
type dropped struct {
	at            time.Time
	name, cluster string
}

// willFollow reports whether this client is about to go over to the cluster of a server,
// having no other. Then nobody has to do anything, and no log says so.
func (f *foreignClusters) willFollow(c candidate) bool {
	if f.self.server || f.self.cluster() == "" || c.meta.tags["role"] != RoleServer || len(f.table.servers.alive(c.name)) > 0 {
		return false
	}
	r := f.table.records[c.name]
	return r == nil || r.status != Alive || r.addrPort() == c.at
}

// drop drops a member, whose tags now say that it belongs to another cluster. It still
// has dropGrace to hear the same of this one. Then its address is shunned, until
// memberlist has forgotten it as well.
func (f *foreignClusters) drop(r *record, m meta) {
	args := []any{"member", r.name, "address", r.addrPort(), "cluster", m.tags[ClusterTag], "own_cluster", f.self.cluster()}
	switch {
	case f.willFollow(r.candidate()):
		f.logger.Debug("ignoring the last server until this agent joins its cluster", args...)
	case r.status != Alive: // such as the servers that a recovery has replaced
		f.logger.Debug("forgetting an absent member of another cluster", args...)
	default:
		f.logger.Warn("dropped a gossip member: it belongs to another cluster, and clusters cannot be merged. "+howToMove(r.meta.tags), append(args, incident.OtherCluster.Attr())...)
	}
	at, to := r.addrPort(), addresses([]*record{r})
	// Its friends do not pass on what they refuse, so gossip alone may miss it.
	notice := f.table.newMessage(kindCluster, incarnationKey{f.self.name, f.self.incarnation})
	notice.from = f.self.cluster()
	key, now := incarnationKey{r.name, m.incarnation}, time.Now()
	f.table.droppedForeign[key] = now
	if len(f.droppedAddrs) < maxDroppedAddrs {
		f.droppedAddrs[at] = dropped{now, r.name, m.tags[ClusterTag]}
	}
	f.table.forget(r)
	if r.listedAlive || r.superseded {
		f.lingering[r.name] = r
	}
	if c := (candidate{r.name, at, m}); r.status == Alive && c.isServer() {
		f.noteServers([]candidate{c}, nil)
	}
	f.tasks.run(func() {
		f.send(to, notice)
		backoff.Sleep(f.tasks.ctx, dropGrace)
		f.table.mu.Lock()
		defer f.table.mu.Unlock()
		if since, still := f.table.droppedForeign[key]; still && since.Equal(now) && !f.table.records.anyoneAt(at) {
			f.blocked.add(at, time.Now().Add(blockDuration))
		}
	})
}

// dropForeign drops the member that a candidate is, if it is one of another cluster
// that was let in, and reports whether it was, now or lately.
func (f *foreignClusters) dropForeign(c candidate) bool {
	if f.droppedLately(c) {
		return true
	}
	if r := f.table.records.find(incarnationKey{c.name, c.meta.incarnation}); f.self.foreign(c.meta.tags) && r != nil && c.name != f.self.name {
		// While client agents follow a recovery, gossip still carries their former tag. One that does go back says so itself.
		if c.isServer() || c.meta.tags[ClusterTag] != f.self.published.Load().tags[PredecessorTag] {
			f.drop(r, c.meta)
		}
		return true
	}
	return false
}

// receiveCluster takes a member's word which cluster it belongs to.
func (f *foreignClusters) receiveCluster(m message) {
	announced := meta{incarnation: m.incarnation, tags: map[string]string{ClusterTag: m.from}}
	r := f.table.records.find(incarnationKey{m.name, m.incarnation})
	if r != nil && m.name != f.self.name && f.self.foreign(announced.tags) {
		f.drop(r, announced)
	}
}

// droppedLately reports whether a candidate is one that was dropped lately. Others may
// still tell of it by tags that name no cluster.
func (f *foreignClusters) droppedLately(c candidate) bool {
	key := incarnationKey{c.name, c.meta.incarnation}
	_, lately := f.table.droppedForeign[key]
	if own := f.self.cluster(); lately && own != "" && c.meta.tags[ClusterTag] == own {
		// It has come over to this cluster, as a client does whose servers are gone.
		delete(f.table.droppedForeign, key)
		f.blocked.unblock(c.at)
		return false
	}
	return lately
}

// restoreDropped restores the record of a dropped member that has been admitted again, with the encoded tags raw. memberlist
// reports only changes, so it would never announce a member that it already lists with that address and those tags.
func (f *foreignClusters) restoreDropped(c candidate, raw []byte) {
	r := f.lingering[c.name]
	if r == nil || r.addrPort() != c.at || !bytes.Equal(r.raw, raw) {
		return
	}
	f.clearDrop(c)
	if f.table.records[c.name] == nil { // a state exchange may have added a newer record, with a leave
		f.table.add(r)
	}
	f.table.joined(c.name, c.at, raw, c.meta, time.Now())
	f.table.markChanged()
}

// clearDrop clears the traces of an earlier drop from the name and address of an admitted member.
func (f *foreignClusters) clearDrop(c candidate) {
	delete(f.lingering, c.name)
	delete(f.droppedAddrs, c.at)
	f.blocked.unblock(c.at)
}

// unblockIfAdmissible lets a candidate be heard again that may be let in. It takes the mutex.
func (f *foreignClusters) unblockIfAdmissible(c candidate) {
	if !f.blocked.has(c.at) {
		return
	}
	f.table.mu.Lock()
	defer f.table.mu.Unlock()
	if f.admission.admit(c, time.Now()) == nil {
		f.blocked.unblock(c.at)
	}
}

// clusterChanged begins anew with who is a stranger, because this member's own cluster changed.
// The others may be about to learn the same: only after dropGrace they are strangers.
func (f *foreignClusters) clusterChanged() {
	clear(f.table.droppedForeign)
	f.blocked.clear()
	f.tasks.run(func() {
		backoff.Sleep(f.tasks.ctx, dropGrace)
		f.table.mu.Lock()
		defer f.table.mu.Unlock()
		for _, r := range f.table.records {
			if r.name != f.self.name && f.self.foreign(r.meta.tags) {
				f.drop(r, r.meta)
			}
		}
	})
}

// expire forgets those who were dropped long ago.
func (f *foreignClusters) expire(now time.Time) {
	for key, at := range f.table.droppedForeign {
		if now.Sub(at) >= blockDuration {
			delete(f.table.droppedForeign, key)
		}
	}
	for at, d := range f.droppedAddrs {
		if now.Sub(d.at) >= f.table.failedTimeout {
			delete(f.droppedAddrs, at)
		}
	}
}

// refusalAt says why a join of an address cannot succeed although somebody answered
// there: it is a member that was dropped.
func (f *foreignClusters) refusalAt(at netip.AddrPort) error {
	if d, ok := f.droppedAddrs[at]; ok {
		return f.errDropped(at, d)
	}
	if f.blocked.has(at) {
		return fmt.Errorf("it belongs to another cluster: %w", errForeign)
	}
	return nil
}

func (f *foreignClusters) errDropped(at netip.AddrPort, d dropped) error {
	return fmt.Errorf("%q at %s: it belongs to cluster %s, this agent to cluster %s: %w. %s",
		d.name, at, d.cluster, f.self.cluster(), errForeign, textMove)
}

// droppedSince is [Pool.DroppedSince].
func (f *foreignClusters) droppedSince(t time.Time) error {
	for at, d := range f.droppedAddrs {
		if !d.at.Before(t) {
			return f.errDropped(at, d)
		}
	}
	return nil
}

// Package membership tracks the agent's cluster ID and the cluster's members. It handles
// joining and leaving, and rejects servers of other clusters.
package membership

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"log/slog"
	"maps"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/cluster/witness"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/loop"
)

// PhraseMoved is a stable log phrase. Operators search logs for it, so it must not change.
const PhraseMoved = "This agent moved to another cluster, whose servers took the place of its own: its services and checks are registered there anew"

// clusterPollInterval is how often [Cluster.Watch] checks which cluster this agent belongs to.
const clusterPollInterval = 500 * time.Millisecond

// In a pool of more than largePool members, a client agent keeps its cluster ID for serverGrace
// after its last server has failed; see [withinServerGrace].
const (
	largePool   = 64
	serverGrace = time.Minute
)

// Registry holds the services and checks that are registered with this agent. Moved, Replaced and
// ServersUp each report a reason why the catalog may differ from the registry, so that the registry
// runs an anti-entropy sync.
type Registry interface {
	// Moved reports that the agent now belongs to a different cluster.
	Moved()
	// Replaced reports that the agent's entries in the catalog may have been overwritten or lost.
	Replaced()
	// ServersUp reports that a server has joined, or has become alive again.
	ServersUp()
	// Services lists the instances that are registered at this agent.
	Services() []*catalog.Service
}

// Cluster tracks the ID of the cluster that this agent belongs to, and announces it in the agent's
// gossip tags. The tags keep two clusters from merging into one gossip pool.
type Cluster struct {
	// Witness decides which cluster IDs a client agent may take as its own. It is nil on a server.
	Witness *witness.Witness

	name   string // this agent's node name
	pool   *gossip.Pool
	view   func() *state.View // returns a server's current state; nil on a client agent
	logger *slog.Logger

	joined   atomic.Pointer[[16]byte]  // a client agent's cluster ID, or the ID in a server's log
	last     [16]byte                  // the last nonzero cluster ID; used only by Watch
	first    [16]byte                  // the first nonzero cluster ID; used only by Watch
	moved    atomic.Pointer[time.Time] // time of the last move; nil in the first cluster
	synced   atomic.Bool               // see AnnounceSync
	unsynced atomic.Bool               // see AnnounceUnsynced

	// announceLock serializes Announce, and guards announced. It is a channel because it is held during
	// network waits, and a goroutine that blocks on a mutex would stop virtual time in tests.
	announceLock chan struct{}
	announced    announcement
	due          chan struct{} // signaled by AnnounceSoon

	replaced chan struct{} // signaled when an event calls for an anti-entropy sync
	// successor receives the gossip address of a server whose cluster was recovered from this one,
	// after another server has met it.
	successor chan netip.AddrPort
}

// NewCluster returns the Cluster of the agent with the given node name. On a server, view returns
// the current state. On a client agent, view must be nil.
func NewCluster(name string, view func() *state.View, logger *slog.Logger) *Cluster {
	return &Cluster{
		name: name, view: view, logger: logger, announceLock: make(chan struct{}, 1), due: make(chan struct{}, 1),
		replaced: make(chan struct{}, 1), successor: make(chan netip.AddrPort, 1),
	}
}

// SetPool sets the gossip pool in which the cluster ID is announced. Before that, c can receive
// events through [Cluster.Hear], but cannot announce anything.
func (c *Cluster) SetPool(p *gossip.Pool) { c.pool = p }

// ID returns the ID of this agent's cluster, or zero while it is unknown. A client agent takes the
// ID from the first servers that it finds.
func (c *Cluster) ID() [16]byte {
	if c.view != nil {
		if id := c.view().Cluster(); id != (state.ClusterID{}) {
			return id
		}
	}
	if id := c.joined.Load(); id != nil {
		return *id
	}
	return [16]byte{}
}

// Resume announces the cluster ID that a restarting server finds in its stored Raft log. Without a
// Raft snapshot, the state gets its ID only once a leader has committed the log. Until then, the
// server would have no cluster tag, and any cluster would accept it.
func (c *Cluster) Resume(node *consensus.Node) {
	if c.ID() == [16]byte{} {
		c.joined.Store(new([16]byte(state.StoredCluster(node.ReplayAll))))
	}
	c.Announce()
}

// predecessor returns the ID of the cluster from which this cluster was recovered; see
// [state.View.Predecessor]. It returns "" on a client agent.
func (c *Cluster) predecessor() string {
	if c.view == nil {
		return ""
	}
	return c.view().Predecessor()
}

// Text returns the cluster ID in the hexadecimal form of the gossip tag, or "" while the ID is
// unknown.
func (c *Cluster) Text() string { return clusterText(c.ID()) }

// Watch tracks which cluster this agent belongs to, and announces each change to the other
// members, until ctx is canceled.
func (c *Cluster) Watch(ctx context.Context, r Registry) error {
	changed, cancel := c.pool.Subscribe()
	defer cancel()
	look := time.NewTicker(clusterPollInterval)
	defer look.Stop()
	for {
		if c.view == nil {
			c.chooseCluster(r)
		}
		c.Announce()
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-look.C:
		case <-c.due:
		}
	}
}

// chooseCluster sets a client agent's cluster ID from the tags of the servers. The agent keeps its
// cluster as long as one of that cluster's servers is alive. If it moves to another cluster,
// chooseCluster notifies r, because the new catalog lacks this agent's registrations.
func (c *Cluster) chooseCluster(r Registry) {
	var found [16]byte
	own := c.ID()
	for _, m := range c.pool.Servers() {
		id, ok := clusterOf(&m)
		if ok && id == own && withinServerGrace(&m, c.pool.Live()) {
			return
		}
		if m.Status != gossip.Alive || !ok {
			continue
		}
		if id == own {
			return
		}
		if !c.Witness.MayAdopt(clusterText(id)) {
			continue
		}
		if found == ([16]byte{}) || bytes.Compare(id[:], found[:]) < 0 {
			found = id
		}
	}
	last, none := c.last, [16]byte{}
	if found != none && last != none && found != last {
		c.logger.Info(PhraseMoved, "left", hex.EncodeToString(last[:]), "joined", hex.EncodeToString(found[:]),
			"detail", "the servers were replaced by a new cluster; registering this agent's services and checks there", incident.DataReplaced.Attr())
	}
	if found != none || own != none {
		c.joined.Store(&found)
	}
	if found != none && found != last {
		c.last, c.first = found, cmp.Or(c.first, found)
		if found == c.first {
			c.moved.Store(nil)
		} else {
			c.moved.Store(new(time.Now()))
		}
		r.Moved()
	}
}

// MovedWithin reports whether this client agent has moved, within the last d, to a cluster other
// than the first one that it joined.
func (c *Cluster) MovedWithin(d time.Duration) bool {
	at := c.moved.Load()
	return at != nil && time.Since(*at) < d
}

// withinServerGrace reports whether a server failed so recently that client agents should still
// keep its cluster ID. It applies only to large pools. Every client agent that clears its cluster
// ID gossips new tags, and in a large pool that traffic keeps an overloaded server from recovering.
func withinServerGrace(server *gossip.Member, poolSize int) bool {
	return server.Status == gossip.Failed && poolSize > largePool && time.Since(server.Since) < serverGrace
}

// Announce updates this agent's gossip tags with its current cluster ID and sync status, if they have
// changed.
func (c *Cluster) Announce() {
	c.announceLock <- struct{}{}
	defer func() { <-c.announceLock }()
	next := announcement{c.Text(), c.predecessor(), c.synced.Load(), c.unsynced.Load()}
	if next == c.announced {
		return
	}
	if err := c.pool.SetTags(next.addTo(c.pool.Self().Tags)); err != nil {
		c.logger.Warn("cannot announce this agent's cluster ID", "error", err)
		return
	}
	c.announced = next
}

// AnnounceSoon has the goroutine of [Cluster.Watch] update this agent's gossip tags with
// [Cluster.Announce], and returns without waiting.
func (c *Cluster) AnnounceSoon() { loop.Wake(c.due) }

// AnnounceSync removes [gossip.UnsyncedTag] from this agent's tags in the background. The leader
// can then mark this agent's failed node as healthy again.
func (c *Cluster) AnnounceSync() {
	c.synced.Store(true)
	c.unsynced.Store(false)
	c.AnnounceSoon()
}

// AnnounceUnsynced adds [gossip.UnsyncedTag] to this agent's tags again, in the background. The tag
// says that the catalog may hold outdated results of this agent's checks.
func (c *Cluster) AnnounceUnsynced() {
	c.unsynced.Store(true)
	c.AnnounceSoon()
}

// announcement holds the tags that describe an agent's cluster, and whether the agent has synced with it.
type announcement struct {
	cluster, predecessor string
	synced, unsynced     bool
}

// addTo returns a copy of tags that is updated with the announcement's values.
func (a announcement) addTo(tags map[string]string) map[string]string {
	out := maps.Clone(tags)
	if a.unsynced {
		out[gossip.UnsyncedTag] = "1"
	} else if a.synced {
		delete(out, gossip.UnsyncedTag)
	}
	for key, value := range map[string]string{gossip.ClusterTag: a.cluster, gossip.PredecessorTag: a.predecessor} {
		out[key] = value
		if value == "" {
			delete(out, key)
		}
	}
	return out
}

// clusterOf returns the cluster ID in a member's tags. ok is false if there is no valid ID.
func clusterOf(m *gossip.Member) (id [16]byte, ok bool) {
	b, err := hex.DecodeString(m.Tags[gossip.ClusterTag])
	if err != nil || len(b) != len(id) {
		return id, false
	}
	return [16]byte(b), true
}

// clusterText formats a cluster ID for the gossip tag. It returns "" for the zero ID.
func clusterText(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return hex.EncodeToString(id[:])
}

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

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/incident"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
)

// PhraseMoved is what people search logs for. It does not change.
const PhraseMoved = "This agent moved to another cluster, whose servers took the place of its own: its services and checks are registered there anew"

// clusterPollInterval is between two looks at which cluster this agent belongs to.
const clusterPollInterval = 500 * time.Millisecond

// In a pool of more than largePool members, client agents wait serverGrace for a failed server.
const (
	largePool   = 64
	serverGrace = time.Minute
)

// Registry is what is registered with this agent. It compares that with the catalog when
// it is told why the two may differ.
type Registry interface {
	// Moved: the agent belongs to another cluster.
	Moved()
	// Replaced: something else may have been written in place of what the agent wrote.
	Replaced()
	// ServersUp: servers are there that were not.
	ServersUp()
	// Services lists the instances that are registered at this agent.
	Services() []*catalog.Service
}

// Cluster knows which cluster this agent belongs to, and tells the other members, so that
// no two clusters grow into one.
type Cluster struct {
	name   string // of this agent's node
	pool   *gossip.Pool
	view   func() *state.View // of a server's state; nil on a client agent
	logger *slog.Logger

	joined   atomic.Pointer[[16]byte]  // the cluster of a client agent, or the one in a server's log
	last     [16]byte                  // the same, or the last one that was known; of Follow alone
	first    [16]byte                  // the first one that was known; of Follow alone
	moved    atomic.Pointer[time.Time] // nil while a client agent is in its first cluster
	synced   atomic.Bool               // see AnnounceSync
	unsynced atomic.Bool               // see AnnounceUnsynced

	// announceLock serializes Tell and guards told. It is held during network waits, where a mutex would stop
	// virtual time.
	announceLock chan struct{}
	announced    announcement
	due          chan struct{} // sent a value when the cluster has just been given its ID

	replaced  chan struct{}       // sent a value when the state of the cluster was replaced
	successor chan netip.AddrPort // sent the address of a recovered server that another server has met
}

// NewCluster returns that of an agent with the name of its node. A server has a state,
// whose newest view is given; a client agent gives nil.
func NewCluster(name string, view func() *state.View, logger *slog.Logger) *Cluster {
	return &Cluster{
		name: name, view: view, logger: logger, announceLock: make(chan struct{}, 1), due: make(chan struct{}, 1),
		replaced: make(chan struct{}, 1), successor: make(chan netip.AddrPort, 1),
	}
}

// SetPool gives the pool whose members are told. Until then the cluster can only hear.
func (c *Cluster) SetPool(p *gossip.Pool) { c.pool = p }

// ID is the ID of this agent's cluster, or zeros while it is not known. A client agent's
// is that of the servers that it found first.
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

// Resume announces the cluster of a server's stored data. Without a Raft snapshot, the state would get its ID only
// from a leader, and any cluster would accept the server until then.
func (c *Cluster) Resume(node *consensus.Node) {
	if c.ID() == [16]byte{} {
		c.joined.Store(new([16]byte(state.StoredCluster(node.ReplayAll))))
	}
	c.Tell()
}

// predecessor is [state.View.Predecessor] on a server, and empty on a client agent.
func (c *Cluster) predecessor() string {
	if c.view == nil {
		return ""
	}
	return c.view().Predecessor()
}

// Text is the ID as tags have it, or empty while it is not known.
func (c *Cluster) Text() string { return clusterText(c.ID()) }

// Follow finds out which cluster this agent belongs to and tells the others, until ctx
// ends.
func (c *Cluster) Follow(ctx context.Context, r Registry) error {
	changed, cancel := c.pool.Subscribe()
	defer cancel()
	look := time.NewTicker(clusterPollInterval)
	defer look.Stop()
	for {
		if c.view == nil {
			c.chooseCluster(r)
		}
		c.Tell()
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-look.C:
		case <-c.due:
		}
	}
}

// chooseCluster finds out which cluster the servers of a client agent belong to. It stays with one
// for as long as a server of it is a member that lives. The catalog of the next one knows
// nothing of what is registered here.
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

// MovedWithin reports whether this client agent has recently moved to another cluster than the first one that it joined.
func (c *Cluster) MovedWithin(d time.Duration) bool {
	at := c.moved.Load()
	return at != nil && time.Since(*at) < d
}

// withinServerGrace reports whether a failed server still holds its client agents in the cluster. When they
// give it up, each gossips new tags, which in a large pool keeps an overloaded server from recovering.
func withinServerGrace(server *gossip.Member, poolSize int) bool {
	return server.Status == gossip.Failed && poolSize > largePool && time.Since(server.Since) < serverGrace
}

// Tell tells the other members which cluster this agent belongs to, unless they were told.
func (c *Cluster) Tell() {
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

// TellSoon has [Cluster.Follow] do that, and does not wait for it.
func (c *Cluster) TellSoon() {
	select {
	case c.due <- struct{}{}:
	default:
	}
}

// AnnounceSync removes [gossip.UnsyncedTag] soon, so that the leader can return this agent's node to discovery.
func (c *Cluster) AnnounceSync() {
	c.synced.Store(true)
	c.unsynced.Store(false)
	c.TellSoon()
}

// AnnounceUnsynced sets [gossip.UnsyncedTag] again soon.
func (c *Cluster) AnnounceUnsynced() {
	c.unsynced.Store(true)
	c.TellSoon()
}

// announcement holds the tags that describe an agent's cluster, and whether the agent has synced with it.
type announcement struct {
	cluster, predecessor string
	synced, unsynced     bool
}

// addTo returns a copy of tags with those of the announcement.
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

// clusterOf is the cluster that a member says it belongs to.
func clusterOf(m *gossip.Member) (id [16]byte, ok bool) {
	b, err := hex.DecodeString(m.Tags[gossip.ClusterTag])
	if err != nil || len(b) != len(id) {
		return id, false
	}
	return [16]byte(b), true
}

// clusterText writes the ID of a cluster as tags have it; an unknown one is empty.
func clusterText(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return hex.EncodeToString(id[:])
}

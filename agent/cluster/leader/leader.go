// Package leader implements the background tasks of the Raft leader. [Run] executes them with
// a context that is canceled when leadership is lost.
package leader

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/replica/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// The intervals of the leader tasks.
const (
	// ReconcileInterval is how often the leader compares the catalog with all gossip members, even
	// if no member has changed.
	ReconcileInterval = time.Minute
	// ReapInterval is how often the leader removes old tombstones of deleted keys. A tombstone can
	// therefore outlive its TTL by up to this interval.
	ReapInterval = 30 * time.Second
	// StatsInterval is how often Autopilot polls the status of the servers.
	StatsInterval = 2 * time.Second
	// CleanupInterval is how often Autopilot looks for dead servers to remove.
	CleanupInterval = 10 * time.Second
	// HashInterval is how often the leader appends the state hash to the Raft log, so that a server
	// whose state has diverged can detect that. No hash is written while the state is unchanged and
	// all servers agree.
	HashInterval = 30 * time.Second
	// CoordinateInterval is how often the leader compares the members' network coordinates with the
	// stored ones. It writes only the coordinates that have moved.
	CoordinateInterval = 15 * time.Second
	// OrphanGrace is how long a new leader keeps catalog nodes and Raft servers that are missing
	// from the gossip pool, unless it knows that they were replaced. After a restart of all
	// servers, the agents need some time to find each other again.
	OrphanGrace = 2 * time.Minute
	// firstCoordinates is the delay before a new leader first stores network coordinates.
	firstCoordinates = 5 * time.Second
	// retryInterval is the delay before a failed reconciliation is retried.
	retryInterval = 5 * time.Second
)

// Timeouts and size limits of single operations.
const (
	// addRetryInterval is how often the leader checks again whether a rejected server may be added
	// to the Raft configuration.
	addRetryInterval = time.Second
	// changeLimit is the timeout for one change of the Raft configuration.
	changeLimit = 10 * time.Second
	// statsLimit is the timeout for fetching a server's status.
	statsLimit = time.Second
	// hashLimit is how long a server may take to apply an entry and report its state hash.
	hashLimit = 5 * time.Second
	// maxCoordinates is the maximum number of network coordinates in one command.
	maxCoordinates = 1024
	// maxMet is the maximum number of node IDs that [Autopilot.Meet] remembers. Exceeding it only
	// delays the removal of a missing server until OrphanGrace has passed.
	maxMet = 1 << 17
	// reconcileChunk is the number of members that one goroutine reconciles. Concurrent writes
	// share a Raft commit.
	reconcileChunk = 128
	// pausePerChunk sets the minimum pause between two reconciliations of the catalog with the
	// gossip members. The pause is pausePerChunk for every reconcileChunk members, so it grows with
	// the pool.
	pausePerChunk = 10 * time.Millisecond
)

// Pool is the part of the gossip pool that the leader tasks use.
type Pool interface {
	Members() []gossip.Member
	// Subscribe returns a channel that receives a value after the members have changed, and a
	// function that cancels the subscription.
	Subscribe() (changed <-chan struct{}, cancel func())
}

// Deps holds the dependencies of the leader tasks. If Raft is nil, the cluster is assumed to have
// one server. If Autopilot is nil, the other servers are not monitored.
type Deps struct {
	Pool Pool
	// Self returns the leader's own node, as it should currently be stored in the catalog.
	Self func() catalog.Node
	// View returns the current state.
	View func() *state.View
	// Apply proposes a command and waits until it is applied.
	Apply  func(ctx context.Context, cmd any) error
	Now    func() time.Time
	Logger *slog.Logger
	// Leading reports whether this server can acknowledge renewals, which it cannot while its
	// leader lease has lapsed. Nil means always.
	Leading func() bool

	// Reach pings the named members, and returns the members that respond to any server. Crashed
	// reports whether a member's process is known to be gone. If both are nil, the leader accepts
	// every failure that gossip reports, without confirming it.
	Reach   func(ctx context.Context, names []string) map[string]bool
	Crashed func(name string) bool
	// IsFar reports whether a member is so far away that Reach needs seconds for it. It may be nil.
	IsFar func(m *gossip.Member) bool
	// Listens reports whether a member's gossip port accepts connections. That is enough to confirm
	// a member's return where pings are blocked or slow. It may be nil.
	Listens func(name string) bool
	// Verify reports whether a member's entry describes its running process; see [gossip.Pool.Verify]. It may be nil.
	Verify func(m *gossip.Member) bool
	// Locate reports at which address a member's agent runs; see [gossip.Pool.Locate]. It may be nil.
	Locate func(m *gossip.Member, other netip.Addr) gossip.Location

	Raft Raft
	// Acknowledged returns the index of the last log entry that each follower has acknowledged in
	// this term. It may be nil.
	Acknowledged func() map[string]uint64
	// HashAt returns a server's state hash at a Raft index. If it is nil, the leader's own hash is
	// taken as correct.
	HashAt func(ctx context.Context, id string, index uint64) (mvcc.Hash, error)
	// Autopilot holds the latest report on the health of the servers.
	Autopilot *Autopilot
	// Leaving is closed once this server is about to leave the cluster. It may be nil.
	Leaving <-chan struct{}
	// Initial is the Autopilot configuration from the configuration files. It applies until an
	// Autopilot configuration is stored in the replicated state.
	Initial state.AutopilotConfig
	// Stats fetches a server's status. Admit tells a server that started without Raft state that it
	// has caught up, and may vote. nonce is that server's [ServerStats.Uninitialized].
	Stats func(ctx context.Context, id string) (ServerStats, error)
	Admit func(ctx context.Context, id, nonce string) error
	// MayAdd returns an error if a server that has joined the pool must not be added to the Raft
	// configuration, for example because it belongs to another cluster or does not report its
	// cluster.
	MayAdd func(ctx context.Context, id string) error
	// MayRemove returns an error if the removal of a server from the Raft configuration would cost
	// the quorum. If it is nil, the leader removes no server.
	MayRemove func(ctx context.Context, id string) error
	// Outdated returns an error if a running server's release cannot apply the Raft log, for
	// example after a downgrade. If it is nil, no server counts as outdated.
	Outdated func(id string) error
	// Address returns the RPC address of the server with the ID.
	Address func(id string) string
	// ForceLeave marks a failed gossip member as left.
	ForceLeave func(ctx context.Context, name string) error
	// Pruned reports whether a server was forced to leave and is no longer listed. It may be nil.
	Pruned func(id string) bool
	// AnnounceForgotten tells the named members that the catalog had lost their nodes, so that their
	// agents register their services and checks again. It may be nil.
	AnnounceForgotten func(names []string) error
	// Check returns the command that makes other servers compare their state hash with this
	// server's. It returns nil while this server's state is known to have diverged.
	Check func() *state.CheckHash
	// MayPropose reports whether all live servers support a protocol version.
	MayPropose func(version int) bool

	// Coordinates returns the network coordinates that gossip has measured. If it is nil, no
	// coordinates are stored.
	Coordinates func() []catalog.Coordinate

	// Sessions holds the deadlines of sessions. If it is nil, no session expires.
	Sessions *Sessions
	// ZooKeeperSessions holds the deadlines of ZooKeeper sessions. If it is nil, none of them
	// expires.
	ZooKeeperSessions *deadline.Tracker[znode.SessionRef]
	// ContainerCheckInterval is the minimum time for which a container znode must be empty before
	// it is deleted.
	ContainerCheckInterval time.Duration
	// Room returns how many more bytes of data the servers can store. It may be nil.
	Room func() int64
	Etcd Etcd

	// Access holds the dependencies of the ACL tasks. It is nil if ACLs are disabled.
	Access *Access

	// Took records the time since began in the named metric. It may be nil.
	Took func(metric string, began time.Time)

	progress   map[string]progress // from the last Autopilot round, by server ID
	isolation  isolation           // used by reconcileMembers only
	began      time.Time
	epoch      uint64    // the state's epoch when removeOrphans last ran
	restoredAt time.Time // when the epoch last changed, or zero
	// seen has the lowercase names of all members that were seen in this term. Only
	// reconcileMembers uses it.
	seen map[string]bool
	// whereabouts is keyed by member name. Only reconcileMembers uses it.
	whereabouts map[string]whereabouts
}

// measure records the time since began in the named metric.
func (d *Deps) measure(metric string, began time.Time) {
	if d.Took != nil {
		d.Took(metric, began)
	}
}

// pastOrphanGrace reports whether this server has been the leader for at least [OrphanGrace], by
// which time all running agents should have rejoined the gossip pool.
func (d *Deps) pastOrphanGrace() bool { return time.Since(d.began) >= OrphanGrace }

// Run runs all leader tasks until ctx is canceled, and returns once they have stopped.
func Run(ctx context.Context, d Deps) error {
	d.began, d.epoch = time.Now(), d.View().Epoch()
	d.seen = map[string]bool{}
	var tasks sync.WaitGroup
	tasks.Go(func() { d.reconcileMembers(ctx) })
	tasks.Go(func() { d.watchServers(ctx) })
	tasks.Go(func() { d.reapTombstones(ctx) })
	tasks.Go(func() { d.runAutopilot(ctx) })
	tasks.Go(func() { d.writeHashes(ctx) })
	tasks.Go(func() { d.manageTokens(ctx) })
	tasks.Go(func() { d.expireSessions(ctx) })
	tasks.Go(func() { d.expireKeys(ctx) })
	tasks.Go(func() { d.expireDelays(ctx) })
	tasks.Go(func() { d.watchClock(ctx) })
	tasks.Go(func() { d.writeCoordinates(ctx) })
	tasks.Go(func() { d.expireZooKeeperSessions(ctx) })
	tasks.Go(func() { d.reapZnodes(ctx) })
	tasks.Go(func() { d.expireEtcdLeases(ctx) })
	tasks.Go(func() { d.compactEtcd(ctx) })
	tasks.Wait()
	return ctx.Err()
}

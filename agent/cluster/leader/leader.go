// Package leader implements the background tasks of the Raft leader. [Run] executes them with
// a context that is canceled when leadership is lost.
package leader

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/replica/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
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

// Deps holds the dependencies of the leader tasks. All of them are required, except for Access.
type Deps struct {
	// Self holds the leader's own node, as it should currently be stored in the catalog.
	Self      *atomic.Pointer[catalog.Node]
	Machine   Machine
	Replica   Replica
	Raft      Raft
	Removals  Removals
	Pool      Pool
	Cluster   Cluster
	Inspector Inspector
	Versions  Versions
	LoneRule  LoneRule
	Metrics   Metrics
	Clock     wallclock.Clock
	Logger    *slog.Logger

	// Autopilot holds the latest report on the health of the servers.
	Autopilot *Autopilot
	// Leaving is closed once this server is about to leave the cluster.
	Leaving <-chan struct{}
	// Initial is the Autopilot configuration from the configuration files. It applies until an
	// Autopilot configuration is stored in the replicated state.
	Initial state.AutopilotConfig
	// DisableCoordinates keeps the leader from storing network coordinates.
	DisableCoordinates bool

	// Sessions and ZooKeeperSessions hold the deadlines of the two kinds of sessions.
	Sessions          *Sessions
	ZooKeeperSessions *deadline.Tracker[znode.SessionRef]
	// ContainerCheckInterval is the minimum time for which a container znode must be empty before
	// it is deleted.
	ContainerCheckInterval time.Duration
	Etcd                   Etcd

	// Access holds the dependencies of the ACL tasks. It is nil if ACLs are disabled.
	Access *Access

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

// Apply proposes a command of a leader task, and waits until it is applied.
func (d *Deps) Apply(ctx context.Context, cmd any) error {
	return d.Replica.ApplyOwn(ctx, mvcc.WriteOptions{Origin: mvcc.Origin{Node: d.Self.Load().Name, Endpoint: "leader"}}, cmd)
}

// pastOrphanGrace reports whether this server has been the leader for at least [OrphanGrace], by
// which time all running agents should have rejoined the gossip pool.
func (d *Deps) pastOrphanGrace() bool { return time.Since(d.began) >= OrphanGrace }

// Run runs all leader tasks until ctx is canceled, and returns once they have stopped.
func Run(ctx context.Context, d Deps) error {
	d.began, d.epoch = time.Now(), d.Machine.View().Epoch()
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

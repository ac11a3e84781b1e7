// Package leader implements the background tasks of the Raft leader. [Run] executes them with
// a context that is canceled when leadership is lost.
package leader

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// How often each duty is done over, whether or not anything called for it.
const (
	// ReconcileInterval is between two full comparisons of members and catalog.
	ReconcileInterval = time.Minute
	// ReapInterval is between two looks at the tombstones of deleted keys, and so
	// the grain of their age.
	ReapInterval = 30 * time.Second
	// StatsInterval is between two rounds in which servers are asked how they are.
	StatsInterval = 2 * time.Second
	// CleanupInterval is between two looks for servers that are dead.
	CleanupInterval = 10 * time.Second
	// HashInterval is between two state hashes in the log, by which a server that
	// is not what the others are finds out. None is written while nothing changes.
	HashInterval = 30 * time.Second
	// CoordinateInterval is between two looks where nodes stand in the network. None is
	// written while they stand where they did.
	CoordinateInterval = 15 * time.Second
	// OrphanGrace is how long a leader lets nodes and servers stand that are no
	// members, and of which it does not know that they were replaced: after a restart
	// of all servers it takes a while until everybody has found each other.
	OrphanGrace = 2 * time.Minute
	// firstCoordinates is how soon a new leader looks where nodes stand.
	firstCoordinates = 5 * time.Second
	// retryInterval is how soon a comparison that failed is done over.
	retryInterval = 5 * time.Second
)

// Limits of single steps.
const (
	// addRetryInterval is how soon a server that is kept out of Raft is asked again why.
	addRetryInterval = time.Second
	// changeLimit bounds one change of Raft's configuration.
	changeLimit = 10 * time.Second
	// statsLimit bounds how long a server may take to say how it is.
	statsLimit = time.Second
	// hashLimit is how long a server may take to apply an entry and report its state hash.
	hashLimit = 5 * time.Second
	// maxCoordinates is how many coordinates one command writes.
	maxCoordinates = 1024
	// maxMet bounds how many IDs of members are remembered. One beyond it is waited
	// for a little longer when it is gone.
	maxMet = 1 << 17
	// reconcileChunk is the number of members that one goroutine reconciles. Concurrent writes
	// share a Raft commit.
	reconcileChunk = 128
	// pausePerChunk is the pause between two passes over the members, for each full chunk of them.
	pausePerChunk = 10 * time.Millisecond
)

// Pool is what the leader asks about the members of the cluster.
type Pool interface {
	Members() []gossip.Member
	// Subscribe returns a channel that is sent a value after the members have
	// changed, and a function that ends that.
	Subscribe() (changed <-chan struct{}, cancel func())
}

// Deps is what the duties need. Without Raft there is one server, and without
// Autopilot no other is looked after.
type Deps struct {
	Pool Pool
	// Self returns the leader's own node as it must stand in the catalog now.
	Self func() catalog.Node
	// View is the newest view.
	View func() *state.View
	// Apply proposes a command and waits until it is applied.
	Apply  func(ctx context.Context, cmd any) error
	Now    func() time.Time
	Logger *slog.Logger
	// Leading reports whether this server can acknowledge renewals, which it cannot while its
	// leader lease has lapsed. Nil means always.
	Leading func() bool

	// Reach returns the members that respond to some server, and Crashed reports whether a member is
	// known to be gone. If they are nil, every failure in the pool is believed.
	Reach   func(ctx context.Context, names []string) map[string]bool
	Crashed func(name string) bool
	// Listens reports whether a member accepts connections, which suffices where pings are blocked or slow. It may be nil.
	Listens func(name string) bool
	// Verify reports whether a member's entry describes its running process; see [gossip.Pool.Verify]. It may be nil.
	Verify func(m *gossip.Member) bool

	Raft Raft
	// Acknowledged returns the last entry that each follower has acknowledged in this term. It may
	// be nil.
	Acknowledged func() map[string]uint64
	// HashAt asks a server for its state hash at a Raft index. If it is nil, the leader's prevails.
	HashAt func(ctx context.Context, id string, index uint64) (mvcc.Sum, error)
	// Autopilot keeps the newest report on the servers.
	Autopilot *Autopilot
	// Leaving is closed once this server is about to leave the cluster. It may be nil.
	Leaving <-chan struct{}
	// Initial is the configuration of autopilot from files.
	Initial state.AutopilotConfig
	// Stats asks a server how it is, and Admit tells one that lost its memory that
	// it has caught up.
	Stats func(ctx context.Context, id string) (ServerStats, error)
	Admit func(ctx context.Context, id, nonce string) error
	// MayAdd asks a server that joined, and says why it is not to take part in Raft:
	// it belongs to another cluster, or does not say to which.
	MayAdd func(ctx context.Context, id string) error
	// Outdated returns an error if a server is too old for the log. It may be nil.
	Outdated func(id string) error
	// Address is where a server's port is reached.
	Address func(id string) string
	// ForceLeave makes a member that failed one that left.
	ForceLeave func(ctx context.Context, name string) error
	// Pruned reports whether a server was forced to leave and is no longer listed. It may be nil.
	Pruned func(id string) bool
	// TellForgotten tells members that the catalog had lost their nodes, and what is
	// registered with their agents with them. Without it none is told.
	TellForgotten func(names []string) error
	// Check is the command by which others compare their state with this server's,
	// or nil while that is known to be another than theirs.
	Check func() *state.CheckHash
	// MayPropose reports whether every server can apply what came in with a version
	// of the log.
	MayPropose func(version int) bool

	// Coordinates are those that gossip found. Nil has none written.
	Coordinates func() []catalog.Coordinate

	// Sessions keeps the time of sessions. Without it none expires.
	Sessions *Sessions
	// ZooKeeperSessions holds the deadlines of ZooKeeper sessions. Without it none expires.
	ZooKeeperSessions *deadline.Tracker[znode.SessionRef]
	// ContainerCheckInterval is the least time for which a container znode is empty before it is deleted.
	ContainerCheckInterval time.Duration
	// Room returns how many bytes of data the servers can still take. It may be nil.
	Room func() int64
	Etcd Etcd

	// Access is nil if access control is off.
	Access *Access

	// Took notes how long a step took that began then, by the name of its metric; it may be nil.
	Took func(metric string, began time.Time)

	progress   map[string]progress // of the last Autopilot round, by server ID
	isolation  isolation           // used by reconcileMembers only
	began      time.Time
	epoch      uint64          // of the state when reconcileMembers last saw it
	restoredAt time.Time       // when that last changed, or zero
	seen       map[string]bool // names of all who were members in this term; reconcileMembers' own
}

// measure notes how long a step took that began then.
func (d *Deps) measure(metric string, began time.Time) {
	if d.Took != nil {
		d.Took(metric, began)
	}
}

// pastOrphanGrace reports whether this reign has lasted long enough for everybody to have
// found each other.
func (d *Deps) pastOrphanGrace() bool { return time.Since(d.began) >= OrphanGrace }

// Run does the duties until ctx ends, and returns when all have stopped.
func Run(ctx context.Context, d Deps) error {
	d.began, d.epoch = time.Now(), d.View().Line()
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

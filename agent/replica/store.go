// Package replica serves queries from a server's own copy of the replicated state and executes
// commands on the leader. It applies ACLs, rate limits and consistency modes to both.
package replica

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/replica/deadline"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/coalesce"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/wallclock"
	"github.com/muster-sd/muster/kv/etcd"
	"github.com/muster-sd/muster/kv/session"
	"github.com/muster-sd/muster/kv/znode"
)

// Leader is a follower's client for the leader.
type Leader interface {
	// Committed returns the leader's commit index. If confirmed is set, the leader first verifies
	// its leadership with a quorum.
	Committed(ctx context.Context, leader string, confirmed bool) (uint64, error)
	// ApplyAt executes an encoded command on the leader. An error with code [mvcc.NoLeader] means
	// that the command certainly had no effect.
	ApplyAt(ctx context.Context, leader string, o mvcc.WriteOptions, command []byte) (state.Result, error)
}

// Peers calls the other servers of this datacenter.
type Peers interface {
	// FindsLeader probes the other servers, and reports whether one of them has a leader.
	FindsLeader(context.Context) bool
	// Elsewhere sends them a point-in-time read for which the local history is too short.
	Elsewhere(context.Context, mvcc.ReadOptions, any) (any, mvcc.Meta, error)
}

// Datacenters executes a prepared query in other datacenters.
type Datacenters interface {
	Failover(context.Context, mvcc.ReadOptions, *prepared.Query) (found *prepared.Found, filtered bool)
}

// Metrics records the store's metrics; see telemetry.Registry.
type Metrics interface {
	Command(cmd any, began time.Time)
	Took(metric string, began time.Time)
	Exceeded(write bool, mode string, told bool)
}

// Config configures a [Store].
type Config struct {
	// ID is this server's node ID, and Datacenter is the name of its datacenter.
	ID, Datacenter string
	Machine        *state.Machine
	Node           *consensus.Node
	// Leader is the client for calls to the leader while this server is a follower.
	Leader      Leader
	Peers       Peers
	Datacenters Datacenters
	// Enforcer enforces ACLs. Nil allows every request.
	Enforcer Enforcer
	// Secondary handles the ACL requests that belong to the primary datacenter. It is nil unless
	// ACLs are enabled and this is a secondary datacenter.
	Secondary Secondary
	// Tokens finds the accessor ID of a token, or "". It is nil if ACLs are disabled.
	Tokens interface {
		Accessor(v *state.View, token string) string
	}
	// Reset lets an operator repeat the ACL bootstrap. If it is nil, the bootstrap cannot be
	// repeated.
	Reset Reset
	// Versions rejects an encoded command that some server could not apply.
	Versions interface{ Admit(command []byte) error }
	// Members finds the name under which gossip knew a node ID before the node took name, or "".
	Members interface{ FormerName(id, name string) string }
	// Sessions tracks session TTLs while this server is the leader.
	Sessions Sessions
	// SharedTimers runs the timers of shared nodes while this server is the leader.
	SharedTimers SharedTimers
	// Quotas are the size limits of the etcd and ZooKeeper stores. They apply while this server is
	// the leader.
	Quotas state.Quotas
	// Memory reports the memory limit of this server, and the lowest of all servers. It may be set
	// after [New], but must be set before the first request.
	Memory interface {
		MemoryLimits() (own, lowest memory.Limit)
	}
	// LiveHeap returns the size of the live heap in bytes.
	LiveHeap func() int64
	// Budget limits the memory for blocking queries, and for readers that keep old views alive.
	Budget *memory.Budget
	// Caches is the memory that the agent's caches share.
	Caches  *cache.Pool
	Metrics Metrics
	Logger  *slog.Logger
	// Hold is how long a request waits for a leader before it fails.
	Hold  time.Duration
	Clock wallclock.Clock
}

// Sessions tracks session TTLs.
type Sessions interface {
	// Renew resets the TTL of a session. It returns false if the session is already expiring.
	Renew(s *session.Session) bool
}

// Store serves queries and commands from this server's own copy of the replicated state.
type Store struct {
	Config
	// ZooKeeperSessions holds the deadlines of ZooKeeper sessions while this server is the leader.
	ZooKeeperSessions *deadline.Tracker[znode.SessionRef]
	// EtcdLeases holds the deadlines of etcd leases while this server is the leader.
	EtcdLeases deadline.Tracker[etcd.Lease]

	limits *limits
	// answers caches the unfiltered results of queries that need a join.
	answers *cache.Cache[string, cachedAnswer]
	// epoch is a random offset that is added to the epoch of each result. Every server counts its
	// own snapshot restores as epochs, so without the offset two servers, or two runs of one
	// server, could report the same epoch for different states.
	epoch uint64
	// committed and confirmed coalesce requests for the leader's commit index, without and with a
	// quorum check.
	committed, confirmed coalesce.Group[uint64]
	// caughtUp is set once this server has applied every entry that was committed when it started.
	// Before that, its state may be empty, and it would respond as if nothing had ever been
	// registered.
	caughtUp atomic.Bool
	// stored is the view that [Store.ServeStored] builds from the log on disk while a starting
	// server has no leader. It is nil at all other times.
	stored atomic.Pointer[state.View]
	// aclReady is set once the initial ACL tokens exist. After that, denied requests are not
	// retried.
	aclReady atomic.Bool
	// idlePass is when a migration from Consul last compared both clusters and found nothing to
	// copy, in Unix milliseconds.
	idlePass atomic.Int64
	// waiting counts the blocked queries, and woken their wake-ups.
	waiting       atomic.Int64
	woken         atomic.Uint64
	lagging       lagMonitor
	growth        growthGuard
	subscriptions subscriptions
	// renumbering is a semaphore that lets only one [Store.proposeRenumbered] run at a time.
	renumbering chan struct{}
	// scopes has a semaphore for each [state.Scope]; see [Store.proposeInScopes].
	scopes [state.Scopes]*semaphore.Weighted
}

// New returns a Store that serves requests from the state machine and the Raft node in cfg.
func New(cfg Config) *Store {
	if cfg.Enforcer == nil {
		cfg.Enforcer = withoutACLs
	}
	s := &Store{Config: cfg, limits: newLimits(), answers: cache.Join(cfg.Caches, cache.New[string, cachedAnswer](maxAnswers, maxAnswerBytes)), epoch: rand.Uint64()}
	s.subscriptions.init(cfg.Caches)
	s.renumbering = make(chan struct{}, 1)
	for i := range s.scopes {
		s.scopes[i] = semaphore.NewWeighted(wholeScope)
	}
	s.lagging.started = time.Now()
	s.ZooKeeperSessions = new(deadline.Tracker[znode.SessionRef])
	s.growth.pending, s.growth.reaping.Ask = memory.NewBudget(s.nextHeadroom), s.reapAll
	s.committed.Ask = func(ctx context.Context) (uint64, error) { return s.fetchCommitIndex(ctx, false) }
	s.confirmed.Ask = func(ctx context.Context) (uint64, error) { return s.fetchCommitIndex(ctx, true) }
	return s
}

// Waiting returns the number of blocked queries, including those in subscriptions.
func (s *Store) Waiting() int { return int(s.waiting.Load()) }

// Woken returns how often a change has woken a blocking query.
func (s *Store) Woken() uint64 { return s.woken.Load() }

// CaughtUp records that this server has applied every entry that was committed when it started.
func (s *Store) CaughtUp() { s.caughtUp.Store(true) }

// Ready returns an error until [Store.CaughtUp] is called. It never blocks.
func (s *Store) Ready() error {
	if s.caughtUp.Load() {
		return nil
	}
	return notReady("this server has not caught up since it started")
}

// Serves reports whether this server has a leader and can serve reads.
func (s *Store) Serves() bool {
	_, known := s.Node.Leader()
	return known && s.Trusted() == nil && s.Behind() == nil
}

// Trusted returns nil unless this server's state is known to differ from that of the other servers.
// In that case the server must not serve its state, and Trusted returns the error for its clients.
func (s *Store) Trusted() error {
	if err := s.Node.Forked(); err != nil {
		return notReady(err.Error())
	}
	if s.Machine.Mismatch() == nil {
		return nil
	}
	return notReady("this server's state differs from the cluster's and is being repaired: try another server")
}

// Trouble returns why this server cannot replicate or serve the state, or nil.
func (s *Store) Trouble() error {
	if fault := s.Node.Fault(); fault != nil {
		return fault
	}
	return cmp.Or(s.Trusted(), s.Behind())
}

// WaitApplied waits until this server has applied a command, given the index in that command's
// result.
func (s *Store) WaitApplied(ctx context.Context, index uint64) error {
	return s.Node.WaitTarget(ctx, func() uint64 { return s.Machine.View().LogIndex(index) })
}

// notReady returns the error of a server that cannot serve a request yet, although other servers
// may be able to.
func notReady(why string) error {
	return &mvcc.Error{Code: mvcc.NotReady, Text: textNotReady + ": " + why}
}

// Package sharednode runs shared nodes. A [Member] serves the agent endpoints of one and runs its share of the
// checks, and [Timers] expires TTLs and members on the leader. DESIGN.md gives the reasons.
package sharednode

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Versions reports which protocol versions the servers support.
type Versions interface {
	// Require considers all servers, and MayPropose only the live ones.
	Require(version int) error
	MayPropose(version int) bool
}

// Config connects a [Member] to its server.
type Config struct {
	// Node returns the current value of shared_node. While it is empty, the server is an ordinary agent.
	Node func() string
	Self shared.Member
	// Address is the server's advertised address.
	Address netip.Addr
	// Own holds the registrations on the server's own node.
	Own      *local.Registry
	Replica  *replica.Store
	Versions Versions
	// Apply executes a command with a caller's token.
	Apply func(context.Context, mvcc.WriteOptions, any) (state.Result, error)
	// Call sends an RPC to the server with a node ID.
	Call func(ctx context.Context, id string, request []byte) ([]byte, error)
	// DNSReads reports whether this server's DNS token may read a node.
	DNSReads func(node string) bool

	// CheckOptions holds the options that all checks have in common.
	CheckOptions check.Options
	// FileLimit is the limit of open files, or zero.
	FileLimit uint64
	// MemoryLimit is the memory limit in bytes, or zero.
	MemoryLimit int64
	// OutputInterval is check_update_interval, and DiscardOutput returns discard_check_output.
	OutputInterval time.Duration
	DiscardOutput  func() bool

	// CheckRan records a run, and Count adds one to a counter of a node.
	CheckRan func(kind string, status health.Status, took time.Duration)
	Count    func(metric, node string)
	Logger   *slog.Logger
}

// Member is a server's part in a shared node. It takes the place of the server's own registry in the HTTP API, and
// passes on what belongs there.
type Member struct {
	cfg     Config
	locks   instanceLocks
	running atomic.Int64 // checks
	runners sync.Map     // of those checks: a *check.Runner by runnerKey
	// A run keeps its slot while other members repeat it, so their requests need separate slots.
	ownSlots, probeSlots *slots

	mu      sync.Mutex
	stayed  map[string]stay // by service ID; replaced, never modified
	joinErr error
}

// New returns a Member; see [Member.Run].
func New(cfg Config) *Member {
	count := slotCount(cfg.FileLimit, cfg.MemoryLimit)
	return &Member{cfg: cfg, ownSlots: newSlots(count), probeSlots: newSlots(count)}
}

func (m *Member) view() *state.View { return m.cfg.Replica.Machine.View() }

// node returns the shared node that requests go to, or "" if this server acts as an ordinary agent.
func (m *Member) node(ctx context.Context) (string, error) {
	name, versions := m.cfg.Node(), m.cfg.Versions
	if name == "" || versions.Require(state.SharedVersion) == nil {
		return name, nil
	}
	if !versions.MayPropose(state.SharedVersion) {
		return "", nil
	}
	// After a start, the state may not show yet that an absent server was upgraded.
	if _, _, err := m.cfg.Replica.View(ctx, mvcc.ReadOptions{Mode: mvcc.Stale}); err != nil || versions.Require(state.SharedVersion) != nil {
		return "", err
	}
	return name, nil
}

// Run serves the configured node, if any, until ctx is done.
func (m *Member) Run(ctx context.Context) error {
	for ok := true; ok; ok = backoff.Sleep(ctx, heartbeatInterval) {
		m.finishMoves(ctx) // also if the setting was removed after a crash
		if name, _ := m.node(ctx); name != "" {
			m.serve(ctx, name)
		}
	}
	return nil
}

// serve keeps this server a member of a node until ctx is done or the setting changes.
func (m *Member) serve(ctx context.Context, name string) {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { m.runChecks(ctx, name) })
	tasks.Go(func() { m.moveAll(ctx, name) })
	for ok := true; ok && m.cfg.Node() == name; ok = backoff.Sleep(ctx, heartbeatInterval) {
		m.noteJoin(m.heartbeat(ctx, name))
	}
	cancel()
	tasks.Wait()
	m.noteJoin(nil)
}

// heartbeat tells the leader that this server has caught up with the log, and so knows its checks.
func (m *Member) heartbeat(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if _, _, err := m.cfg.Replica.View(ctx, mvcc.ReadOptions{}); err != nil {
		return err
	}
	return m.write(ctx, "", &shared.Join{Node: name, Member: m.cfg.Self})
}

// noteJoin records the refusal of a heartbeat. Other components report the lack of a leader.
func (m *Member) noteJoin(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if mvcc.CodeOf(err) != mvcc.Conflict {
		err = nil
	}
	if err != nil && m.joinErr == nil {
		m.cfg.Logger.Error("cannot join the shared node", "error", err)
	}
	m.joinErr = err
}

// origin names this server as the author of a command, which may be nil.
func (m *Member) origin(cmd any) mvcc.Origin {
	if move, ok := cmd.(*shared.Move); ok {
		return mvcc.Origin{Node: m.cfg.Self.Name, Endpoint: "move to the shared node " + move.Register.Node}
	}
	return mvcc.Origin{Node: m.cfg.Self.Name, Endpoint: "shared node"}
}

// write executes a command on this server's behalf, and waits until it is applied here.
func (m *Member) write(ctx context.Context, token string, cmd any) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	result, err := m.cfg.Apply(ctx, mvcc.WriteOptions{Token: token, Origin: m.origin(cmd)}, cmd)
	if err != nil || result.Index == 0 {
		return err
	}
	return m.cfg.Replica.WaitApplied(ctx, result.Index)
}

// Running returns the number of checks that this server runs for the node.
func (m *Member) Running() int { return int(m.running.Load()) }

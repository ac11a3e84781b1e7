// Package sharednode implements shared nodes. A shared node is a catalog node that several servers
// manage together, so that applications without a local agent can register at any of those servers.
//
// Each such server is a [Member]: it serves the agent endpoints for the node, and runs some of the
// node's checks. On the leader, [Timers] expires TTL checks and members. DESIGN.md explains the
// decisions.
package sharednode

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/auth/enforce"
	"github.com/muster-sd/muster/agent/auth/tokens"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Config connects a [Member] to its server.
type Config struct {
	Settings Settings
	Self     shared.Member
	// Address is the server's advertised address.
	Address netip.Addr
	// Own holds the registrations on the server's own node.
	Own     *local.Registry
	Replica *replica.Store
	Store   Store
	Servers Servers
	// Enforcer and Tokens are nil if ACLs are disabled.
	Enforcer *enforce.Enforcer
	Tokens   *tokens.Tokens

	// CheckOptions holds the options that all checks have in common.
	CheckOptions check.Options
	// FileLimit is the limit of open files, or zero.
	FileLimit uint64
	// MemoryLimit is the memory limit in bytes, or zero.
	MemoryLimit int64
	// OutputInterval is the setting check_update_interval.
	OutputInterval time.Duration

	Metrics Metrics
	Logger  *slog.Logger
}

// Settings provides the settings that a reload can change.
type Settings interface {
	// SharedNode returns the value of shared_node. While it is empty, the server handles
	// registrations like an ordinary agent.
	SharedNode() string
	// SharedCheckNetworks returns the value of shared_node_check_cidrs.
	SharedCheckNetworks() []netip.Prefix
	// DiscardCheckOutput returns the value of discard_check_output.
	DiscardCheckOutput() bool
}

// Store executes commands with a caller's token.
type Store interface {
	Apply(context.Context, mvcc.WriteOptions, any) (state.Result, error)
}

// Servers sends RPCs to the server with a node ID.
type Servers interface {
	Call(ctx context.Context, id string, request []byte) ([]byte, error)
}

// Metrics records the metrics of a [Member].
type Metrics interface {
	// CheckRan records one run of a check.
	CheckRan(kind string, status health.Status, took time.Duration)
	// CountOfNode increments a counter that is labelled with a node name.
	CountOfNode(metric, node string)
}

// Member implements a server's participation in a shared node. The HTTP API uses it in place of the
// server's local registry. It applies changes to the shared node through Raft, and forwards those
// that concern the server's own node to the local registry.
type Member struct {
	cfg     Config
	locks   instanceLocks
	running atomic.Int64 // number of shared checks that this server runs
	runners sync.Map     // maps runnerKey to each running *check.Runner
	// ownSlots limits how many of this member's own checks execute concurrently. probeSlots does
	// the same for the checks that it repeats on behalf of other members. A failed check counts
	// against ownSlots until the other members have repeated it. With a single limit, all members
	// could reach that limit while waiting for each other.
	ownSlots, probeSlots *slots

	mu sync.Mutex
	// unmoved holds the registrations that could not be moved to the shared node, by service ID.
	// The map is replaced, never modified.
	unmoved map[string]moveFailure
	joinErr error
}

// New returns a Member. It joins the shared node and runs checks only while [Member.Run] is
// running.
func New(cfg Config) *Member {
	count := slotCount(cfg.FileLimit, cfg.MemoryLimit)
	return &Member{cfg: cfg, ownSlots: newSlots(count), probeSlots: newSlots(count)}
}

func (m *Member) view() *state.View { return m.cfg.Replica.Machine.View() }

// Run keeps this server a member of the shared node in the setting shared_node, if any, until ctx
// is done.
func (m *Member) Run(ctx context.Context) error {
	for ok := true; ok; ok = backoff.Sleep(ctx, heartbeatInterval) {
		// A crash may have interrupted the move of a registration to the shared node. Finish such
		// moves even if shared_node has been unset since.
		m.finishMoves(ctx)
		if name := m.cfg.Settings.SharedNode(); name != "" {
			m.serve(ctx, name)
		}
	}
	return nil
}

// serve sends heartbeats for the shared node, runs this server's part of its checks, and moves
// registrations to it. It returns when ctx is done or shared_node changes.
func (m *Member) serve(ctx context.Context, name string) {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { m.runChecks(ctx, name) })
	tasks.Go(func() { m.moveAll(ctx, name) })
	for ok := true; ok && m.cfg.Settings.SharedNode() == name; ok = backoff.Sleep(ctx, heartbeatInterval) {
		m.noteJoin(m.heartbeat(ctx, name))
	}
	cancel()
	tasks.Wait()
	m.noteJoin(nil)
}

// heartbeat joins the shared node, or renews this server's membership. It first catches up with the
// Raft log, so that a heartbeat also proves that this server knows which checks it must run.
func (m *Member) heartbeat(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if _, _, err := m.cfg.Replica.View(ctx, mvcc.ReadOptions{}); err != nil {
		return err
	}
	return m.write(ctx, "", &shared.Join{Node: name, Member: m.cfg.Self})
}

// noteJoin records and logs the error of a heartbeat if the leader rejected the heartbeat as a
// conflict. Any other result clears the recorded error. Errors such as the lack of a leader are
// reported by other components.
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

// origin returns the origin to record in the history for a command that this server issues by
// itself.
func (m *Member) origin() mvcc.Origin {
	return mvcc.Origin{Node: m.cfg.Self.Name, Endpoint: "shared node"}
}

// write submits a command that this server issues by itself, and waits until the local state has
// applied it.
func (m *Member) write(ctx context.Context, token string, cmd any) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	origin := m.origin()
	if move, ok := cmd.(*shared.Move); ok {
		origin.Endpoint = "move to the shared node " + move.Register.Node
	}
	result, err := m.cfg.Store.Apply(ctx, mvcc.WriteOptions{Token: token, Origin: origin}, cmd)
	if err != nil || result.Index == 0 {
		return err
	}
	return m.cfg.Replica.WaitApplied(ctx, result.Index)
}

// Running returns the number of checks that this server runs for the node.
func (m *Member) Running() int { return int(m.running.Load()) }

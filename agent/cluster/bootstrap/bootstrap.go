// Package bootstrap creates the initial Raft configuration of a cluster, from the
// expected number of servers (bootstrap_expect) or from a single server (bootstrap
// mode).
package bootstrap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Pool is the part of the gossip pool that bootstrapping uses.
type Pool interface {
	Members() []gossip.Member
	// Subscribe returns a channel that is sent a value when members change.
	Subscribe() (changed <-chan struct{}, cancel func())
}

// Config holds the settings and dependencies of a [Bootstrapper].
type Config struct {
	// ID is this server's node ID, and Datacenter is its datacenter.
	ID, Datacenter string
	// Expect is bootstrap_expect, the number of servers that bootstrap the cluster together. If it
	// is zero, the server adopts the value of another server. It then takes part in choosing the
	// initial configuration like any other server. Every initial configuration therefore includes a
	// server with the setting.
	Expect int
	// Alone enables bootstrap mode, in which this server bootstraps a cluster by itself unless it
	// finds an existing one.
	Alone bool
	// Dev enables dev mode, which is like Alone, except that the server waits for its join
	// addresses to respond. That wait has no time limit. With a limit, the server would create its
	// own cluster if the agent that it should join started slowly, and the two clusters could never
	// merge. If the addresses respond but no other server appears, the server bootstraps, because
	// the addresses may belong to client agents.
	Dev bool
	// Join lists the agent's retry_join entries.
	Join []string
	// KnewMembers is true if the agent remembers other members from its previous run.
	KnewMembers bool
	Pool        Pool
	Node        *consensus.Node
	// Servers sends an RPC to the server with an ID; see forward.Store.
	Servers interface {
		Call(ctx context.Context, id string, query []byte) ([]byte, error)
	}
	Logger *slog.Logger
}

// Bootstrapper creates this server's initial Raft configuration, or waits until a leader adds this
// server to an existing cluster.
type Bootstrapper struct {
	Config
	server *server
	// searched is closed after the first attempt to join all addresses, or if there are no
	// addresses.
	searched chan struct{}
	// noOtherListener is true if every join address either responded or refused the connection
	// during the first attempt to join. No agent can then have been missed for being slow. The
	// field is valid once searched is closed.
	noOtherListener bool
	// reached is true if all join addresses responded to the last attempt.
	reached atomic.Bool
}

// Open returns a Bootstrapper. Without join addresses, it bootstraps a single-server cluster at
// once in dev mode, and also in bootstrap mode if the agent remembers no other members.
func Open(cfg Config) (*Bootstrapper, error) {
	if cfg.Alone || cfg.Dev {
		cfg.Expect = 1 // do not adopt another server's bootstrap_expect
	}
	b := &Bootstrapper{Config: cfg, searched: make(chan struct{})}
	b.server = &server{
		id: b.ID, expects: b.Expect, visibleServers: b.visibleServers, ask: b.ask, node: raft{b.Node}, woken: make(chan struct{}, 1),
		logBootstrap: func(servers string) { b.Logger.Info("bootstrapping a new cluster", "servers", servers) },
	}
	if len(b.Join) == 0 && (b.Dev || (b.Alone && !b.KnewMembers)) {
		return b, b.bootstrapAlone()
	}
	return b, nil
}

// bootstrapAlone makes this server the only server of a new cluster, unless it already has Raft
// data.
func (b *Bootstrapper) bootstrapAlone() error {
	if err := b.server.bootstrapAlone(); err != nil {
		return fmt.Errorf("cannot bootstrap a single-server cluster: %w", err)
	}
	return nil
}

// Run waits until the expected number of servers have found each other, and makes them the first
// voters of a cluster. It returns once this server has a Raft configuration, even if that came from
// an existing cluster's leader, or when ctx is canceled.
func (b *Bootstrapper) Run(ctx context.Context) error {
	try := b.server.try
	if b.Alone || b.Dev {
		try = b.tryAlone(time.Now())
	}
	changed, cancel := b.Pool.Subscribe()
	defer cancel()
	look := time.NewTicker(expectInterval)
	defer look.Stop()
	logged := ""
	for len(b.Node.Peers()) == 0 {
		if err := try(ctx); err != nil && err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			b.Logger.Log(ctx, levelOf(err), logged)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-look.C:
		case <-b.server.woken:
		}
	}
	return nil
}

// levelOf returns the log level for an error that explains why the cluster is not bootstrapped yet.
func levelOf(err error) slog.Level {
	switch {
	case errors.Is(err, errDisagree), errors.Is(err, errVoid), errors.Is(err, errPromised):
		return slog.LevelError
	case errors.Is(err, errClusterExists), errors.Is(err, errStuck), errors.Is(err, errLeftOut), errors.Is(err, errNotJoined):
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// visibleServers classifies the live servers of this datacenter; see [visibleTo].
func (b *Bootstrapper) visibleServers() visible { return visibleTo(b.ID, b.Expect, b.livingServers()) }

// visibleTo classifies the live servers from the viewpoint of the server self, whose
// bootstrap_expect is expects. servers includes self, and its order does not affect the result.
// Servers without bootstrap_expect take part in bootstrapping only while too few servers have the
// setting. Every release that can run beside this one must apply the same rule, because a server
// proposes only a member list that all of its members see too. The choice does not affect safety,
// because the protocol is safe for any member lists.
func visibleTo(self string, expects int, servers []gossip.Member) (out visible) {
	if expects == 0 {
		for _, m := range servers {
			n, _ := strconv.Atoi(m.Tags["expect"])
			out.adopted = max(out.adopted, n)
		}
		expects = out.adopted
	}
	want := strconv.Itoa(expects)
	var disagree, unset []string
	for _, m := range servers {
		switch expects := m.Tags["expect"]; {
		case m.ID == self && out.adopted == 0, expects == want:
			out.expecting = append(out.expecting, m.ID)
			continue
		case m.Tags["bootstrap"] != "":
			if out.soloServer == "" || m.Name < out.soloServer {
				out.soloServer = m.Name
			}
		case expects != "":
			disagree = append(disagree, m.Name+" expects "+strconv.Quote(expects))
		default:
			unset = append(unset, m.ID)
			continue
		}
		out.others = append(out.others, m.ID)
	}
	slices.Sort(out.expecting)
	out.expecting = slices.Compact(out.expecting)
	if len(out.expecting) < expects {
		out.expecting = append(out.expecting, unset...)
	} else {
		out.others = append(out.others, unset...) // the leader adds them later
	}
	slices.Sort(disagree)
	if n := len(disagree); n > maxDisagree {
		disagree = append(disagree[:maxDisagree], fmt.Sprintf("%d more servers have other values", n-maxDisagree))
	}
	out.disagrees = strings.Join(disagree, ", ")
	slices.Sort(out.others)
	slices.Sort(out.expecting)
	out.expecting = slices.Compact(out.expecting)
	return out
}

// livingServers returns the live servers of this datacenter.
func (b *Bootstrapper) livingServers() []gossip.Member {
	return slices.DeleteFunc(b.Pool.Members(), func(m gossip.Member) bool {
		return !m.IsServer() || m.Tags["dc"] != b.Datacenter || m.Status != gossip.Alive
	})
}

// ask sends a bootstrap request to another server, and returns its response.
func (b *Bootstrapper) ask(ctx context.Context, id string, r request) (out response, err error) {
	query, err := json.Marshal(r)
	if err != nil {
		return out, err
	}
	body, err := b.Servers.Call(ctx, id, method.Bootstrap.Request(query))
	if err != nil {
		return out, startingOr(err)
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return out, fmt.Errorf("cannot decode the response from server %s: %w", id, err)
	}
	return out, nil
}

// errStarting means that another server does not serve RPCs yet, which is normal when several
// servers start at the same time.
var errStarting = errors.New("the server is still starting; retrying")

// startingOr returns errStarting if err means that the other server does not serve RPCs yet,
// because the original message would alarm operators. It returns other errors unchanged.
func startingOr(err error) error {
	if errors.Is(err, &rpc.HandshakeError{Status: rpc.StatusNotServed}) {
		return errStarting
	}
	return err
}

// Serve serves another server's bootstrap request.
func (b *Bootstrapper) Serve(_ context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	r, err := parseRequest(body)
	if err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
	}
	answer, err := b.server.answer(r)
	if err != nil {
		return err
	}
	return method.SendJSON(send, answer)
}

// raft adapts a [consensus.Node] to the interface [raftNode].
type raft struct{ *consensus.Node }

// Voters returns the IDs of the voters in the Raft configuration.
func (r raft) Voters() []string { return consensus.Voters(r.Peers()) }

// LastIndex returns the index of the last entry in the Raft log.
func (r raft) LastIndex() uint64 { return r.Stats().LastLogIndex }

// Nonce returns the random identifier of the Raft directory, as long as the server has never been
// admitted to a cluster.
func (r raft) Nonce() string {
	nonce, _ := r.Uninitialized()
	return nonce
}

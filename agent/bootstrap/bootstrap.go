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
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Pool is who the other agents are.
type Pool interface {
	Members() []gossip.Member
	// Subscribe returns a channel that is sent a value when members change.
	Subscribe() (changed <-chan struct{}, cancel func())
}

// Config is what a [Bootstrapper] is made of.
type Config struct {
	// ID and Datacenter are this server's.
	ID, Datacenter string
	// Expect is how many servers begin a cluster together. Zero accepts the number of another server.
	Expect int
	// Alone is bootstrap mode: this server begins a cluster by itself unless it finds one.
	Alone bool
	// Dev is dev mode: like Alone, but it waits for its join addresses to respond.
	Dev bool
	// Join are the addresses at which the agent looks for others.
	Join []string
	// KnewMembers says that the agent knew other members before it was started.
	KnewMembers bool
	Pool        Pool
	Node        *consensus.Node
	// Call asks another server something that is no question about the state.
	Call   func(ctx context.Context, id string, query []byte) ([]byte, error)
	Logger *slog.Logger
}

// Bootstrapper makes the first configuration of a cluster on this server, or waits until
// it has one.
type Bootstrapper struct {
	Config
	server *server
	// searched is closed when all addresses were tried to join once, or there are none.
	searched chan struct{}
	// noOtherListener says, once searched is closed, that none of them leads to another agent that
	// might just be slow.
	noOtherListener bool
	// reached is set if all of them responded to the last attempt.
	reached atomic.Bool
}

// Open returns a Bootstrapper. A server in bootstrap mode that knows of nobody else begins
// a cluster at once, and so does one in dev mode without join addresses.
func Open(cfg Config) (*Bootstrapper, error) {
	if cfg.Alone || cfg.Dev {
		cfg.Expect = 1 // it adopts no other number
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

// bootstrapAlone makes this server the only one of a new cluster, if it has no data.
func (b *Bootstrapper) bootstrapAlone() error {
	if err := b.server.bootstrapAlone(); err != nil {
		return fmt.Errorf("cannot bootstrap a single-server cluster: %w", err)
	}
	return nil
}

// Run waits until as many servers as are expected have found each other, and makes them
// the first voters of a cluster. It ends when this server has a configuration, however it
// came by it.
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

// levelOf is how much the reason matters for which a cluster has not begun yet.
func levelOf(err error) slog.Level {
	switch {
	case errors.Is(err, errDisagree), errors.Is(err, errVoid), errors.Is(err, errPromised):
		return slog.LevelError
	case errors.Is(err, errClusterExists), errors.Is(err, errStuck), errors.Is(err, errLeftOut), errors.Is(err, errNotJoined):
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// visibleServers is what this server sees of the servers of its datacenter.
func (b *Bootstrapper) visibleServers() visible { return visibleTo(b.ID, b.Expect, b.livingServers()) }

// visibleTo is what a server that expects a number sees in the servers that live,
// itself among them. It is the same in whatever order they are. Servers without a number
// take part only while too few have one.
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

// livingServers lists the servers of this datacenter that live.
func (b *Bootstrapper) livingServers() []gossip.Member {
	return slices.DeleteFunc(b.Pool.Members(), func(m gossip.Member) bool {
		return !m.IsServer() || m.Tags["dc"] != b.Datacenter || m.Status != gossip.Alive
	})
}

// ask asks another server about the first configuration.
func (b *Bootstrapper) ask(ctx context.Context, id string, r request) (out response, err error) {
	query, err := json.Marshal(r)
	if err != nil {
		return out, err
	}
	body, err := b.Call(ctx, id, method.Bootstrap.Request(query))
	if err != nil {
		return out, startingOr(err)
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return out, fmt.Errorf("cannot decode the response from server %s: %w", id, err)
	}
	return out, nil
}

// errStarting says that a server cannot be asked yet, as is usual when several
// start at the same time.
var errStarting = errors.New("the server is still starting; retrying")

// startingOr puts the refusal of a server that does not answer calls yet in words
// that alarm nobody.
func startingOr(err error) error {
	if errors.Is(err, &rpc.Refusal{Status: rpc.StatusNotServed}) {
		return errStarting
	}
	return err
}

// Answer answers such a question of another server.
func (b *Bootstrapper) Answer(_ context.Context, _ *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	r, err := parseRequest(body)
	if err != nil {
		return &mvcc.Error{Code: mvcc.Invalid, Text: err.Error()}
	}
	answer, err := b.server.answer(r)
	if err != nil {
		return err
	}
	return peer.SendJSON(send, answer)
}

// raft is a Raft node in the words of package bootstrap.
type raft struct{ *consensus.Node }

// Voters lists the voters of its configuration.
func (r raft) Voters() (ids []string) {
	for _, p := range r.Peers() {
		if p.Voter {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// LastIndex is that of its log.
func (r raft) LastIndex() uint64 { return r.Stats().LastLogIndex }

// Nonce names its Raft folder, for as long as it is fresh.
func (r raft) Nonce() string {
	nonce, _ := r.Fresh()
	return nonce
}

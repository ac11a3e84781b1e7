package agent

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/cluster/membership"
	"github.com/muster-sd/muster/agent/cluster/operator"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// Forward returns the client for the servers, which bypasses the discovery cache.
func (a *Agent) Forward() *forward.Store { return a.forward }

// History returns the server's record of recent changes.
func (a *Agent) History() *state.History { return a.machine.History() }

// Waiting returns the number of blocking queries that are waiting now.
func (a *Agent) Waiting() int { return a.replica.Waiting() }

// Woken returns how often a change has woken a blocking query.
func (a *Agent) Woken() uint64 { return a.replica.Woken() }

// Encoded returns how many responses the HTTP API has encoded for its response cache.
func (a *Agent) Encoded() uint64 { return a.handler.Encoded() }

// Apply executes a command with a token.
func (a *Agent) Apply(ctx context.Context, token string, cmd any) error {
	_, err := a.store.Apply(ctx, mvcc.WriteOptions{Token: token}, cmd)
	return err
}

// Store returns the store that front ends use.
func (a *Agent) Store() *store.Store { return a.store }

// SetToken sets one of the agent's own tokens.
func (a *Agent) SetToken(kind, secret string) error { return a.access.tokens.Set(kind, secret) }

// ApplyOwn executes a command as a leader task does, without ACLs or rate limits.
func (a *Agent) ApplyOwn(ctx context.Context, cmd any) error {
	return a.leadership.deps.Apply(ctx, cmd)
}

// Silence returns, on the leader, the time since each other server last responded. The time is
// negative for a server that has not responded in this term.
func (a *Agent) Silence() map[string]time.Duration {
	out := map[string]time.Duration{}
	for id, p := range a.node.FollowerProgress() {
		out[id] = p.LastContact
	}
	return out
}

// SilentFor returns the time without a response after which a server counts as unresponsive.
func (a *Agent) SilentFor() time.Duration { return operator.SilentFor }

// settledTags returns a copy of the agent's tags after it has sent its pending tag updates. An
// update that was still pending could overwrite a change that the test makes next.
func (a *Agent) settledTags() map[string]string {
	a.cluster.AnnounceSync()
	a.cluster.Announce()
	return maps.Clone(a.pool.Self().Tags)
}

// ReadsLog makes this server advertise that it supports the given protocol version.
func (a *Agent) ReadsLog(version int) error {
	tags := a.settledTags()
	tags[membership.VersionTag] = strconv.Itoa(version)
	return a.pool.SetTags(tags)
}

// HideCluster removes the cluster ID from this agent's gossip tags, as if the agent had only just
// started.
func (a *Agent) HideCluster() error {
	tags := a.settledTags()
	delete(tags, gossip.ClusterTag)
	return a.pool.SetTags(tags)
}

// NamesCluster reports whether this agent advertises its cluster ID in its gossip tags.
func (a *Agent) NamesCluster() bool { return a.pool.Self().Tags[gossip.ClusterTag] != "" }

// CallSelf sends a request to this server's own server port, and passes on its replies.
func (a *Agent) CallSelf(ctx context.Context, request []byte, each func(rpc.Reply) error) error {
	return a.rpcClient.Query(ctx, a.NodeID(), &rpc.QueryRequest{From: a.NodeID(), Query: request}, each)
}

// Corrupt makes this server's state differ from the other servers', as a memory fault or a bug
// would.
func (a *Agent) Corrupt() error {
	var snapshot, offer bytes.Buffer
	view := a.machine.View()
	if err := state.WriteSnapshot(&snapshot, view); err != nil {
		return err
	}
	other := state.NewMachine()
	if err := other.Restore(io.NopCloser(&snapshot)); err != nil {
		return err
	}
	data, err := state.Encode(&kv.Set{Key: "corrupt", Value: []byte("1")}, view.At, mvcc.Origin{})
	if err != nil {
		return err
	}
	if r := other.Apply(&raft.Log{Index: view.LogIndex(view.Index) + 1, Term: 1, Type: raft.LogCommand, Data: data}).(state.Result); r.Err != nil {
		return fmt.Errorf("cannot corrupt the state: %w", r.Err)
	}
	if err := other.Offer(&offer); err != nil {
		return err
	}
	return a.machine.Adopt(&offer)
}

// ProposeCheck makes the other servers compare their state hash with this server's.
func (a *Agent) ProposeCheck(ctx context.Context) error {
	return a.leadership.deps.Apply(ctx, a.machine.Check())
}

// ProposeCheckOf has the leader a make all servers compare their state with that of other.
func (a *Agent) ProposeCheckOf(ctx context.Context, other *Agent) error {
	return a.leadership.deps.Apply(ctx, other.machine.Check())
}

// ProposeOther makes all servers compare their state with a hash that none of them has.
func (a *Agent) ProposeOther(ctx context.Context) error {
	check := a.machine.Check()
	check.Hash.Lo++
	return a.leadership.deps.Apply(ctx, check)
}

// Differs reports whether this server knows that its state differs from the cluster's.
func (a *Agent) Differs() bool { return a.machine.Mismatch() != nil }

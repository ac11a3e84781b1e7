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

	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/operator"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Forward reads from the servers, past the discovery cache.
func (a *Agent) Forward() *forward.Store { return a.forward }

// History is what the agent remembers of changes.
func (a *Agent) History() *state.History { return a.machine.History() }

// Waiting is how many readers wait now.
func (a *Agent) Waiting() int { return a.replica.Waiting() }

// Woken is how often a waiting reader was woken by a change.
func (a *Agent) Woken() uint64 { return a.replica.Woken() }

// Encoded is how many answers were encoded for all who ask the same.
func (a *Agent) Encoded() uint64 { return a.handler.Encoded() }

// Apply carries out a command for the owner of a token.
func (a *Agent) Apply(ctx context.Context, token string, cmd any) error {
	_, err := a.store.Apply(ctx, mvcc.WriteOptions{Token: token}, cmd)
	return err
}

// Store returns the store that front ends use.
func (a *Agent) Store() *store.Store { return a.store }

// SetToken gives the agent one of its own tokens.
func (a *Agent) SetToken(kind, secret string) error { return a.access.tokens.Set(kind, secret) }

// ApplyOwn carries out a command that only the leader itself may give.
func (a *Agent) ApplyOwn(ctx context.Context, cmd any) error { return a.leadership.apply(ctx, cmd) }

// Silence is for how long each other server has not answered this one, which
// leads; it is negative if one has not answered in this term.
func (a *Agent) Silence() map[string]time.Duration {
	out := map[string]time.Duration{}
	for id, p := range a.node.FollowerProgress() {
		out[id] = p.LastContact
	}
	return out
}

// SilentFor is from when on a silent server counts as one that does not answer.
func (a *Agent) SilentFor() time.Duration { return operator.SilentFor }

// settledTags returns a copy of the agent's tags after its pending announcements, which could overwrite a test's change.
func (a *Agent) settledTags() map[string]string {
	a.cluster.AnnounceSync()
	a.cluster.Tell()
	return maps.Clone(a.pool.Self().Tags)
}

// ReadsLog has this server tell that it reads a version of the log.
func (a *Agent) ReadsLog(version int) error {
	tags := a.settledTags()
	tags[membership.VersionTag] = strconv.Itoa(version)
	return a.pool.SetTags(tags)
}

// HideCluster has this agent name no cluster to the other members any more, as one
// does that has only just begun.
func (a *Agent) HideCluster() error {
	tags := a.settledTags()
	delete(tags, gossip.ClusterTag)
	return a.pool.SetTags(tags)
}

// NamesCluster reports whether this agent names its cluster to others.
func (a *Agent) NamesCluster() bool { return a.pool.Self().Tags[gossip.ClusterTag] != "" }

// CallSelf sends a request to this server's own server port, and passes on its replies.
func (a *Agent) CallSelf(ctx context.Context, request []byte, each func(rpc.Reply) error) error {
	return a.rpcClient.Query(ctx, a.NodeID(), &rpc.QueryRequest{From: a.NodeID(), Query: request}, each)
}

// Corrupt makes this server's state another than that of the others, as a fault of
// memory or of the program would.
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

// ProposeCheck has the others compare their state with this server's.
func (a *Agent) ProposeCheck(ctx context.Context) error {
	return a.leadership.apply(ctx, a.machine.Check())
}

// ProposeCheckOf has the leader a make all servers compare their state with that of other.
func (a *Agent) ProposeCheckOf(ctx context.Context, other *Agent) error {
	return a.leadership.apply(ctx, other.machine.Check())
}

// ProposeOther has all servers compare their state with one that none of them has.
func (a *Agent) ProposeOther(ctx context.Context) error {
	check := a.machine.Check()
	check.Hash.Lo++
	return a.leadership.apply(ctx, check)
}

// Differs reports whether this server knows that its state is another.
func (a *Agent) Differs() bool { return a.machine.Mismatch() != nil }

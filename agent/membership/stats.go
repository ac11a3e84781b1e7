package membership

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/internal/method"
	"github.com/muster-sd/muster/agent/internal/recovery"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/memory"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
)

// hashWait is how long a request for a state hash waits until its index is applied.
const hashWait = 4 * time.Second

// ServerStats is what a server tells another of itself.
type ServerStats struct {
	leader.ServerStats
	// Voters are the IDs of the configuration's voters, and Peers how many servers
	// it has.
	Voters []string
	Peers  int
	// Leader is the leader that is known there, or empty.
	Leader string
	// Cluster is the ID of its cluster, or empty while it is not known.
	Cluster string `json:",omitempty"`
	// Hash is its state hash at the Raft index in the request, if there is one and it is known.
	Hash *mvcc.Sum `json:",omitempty"`
	// Memory is its memory limit. Earlier releases do not send it.
	Memory *memory.Limit `json:",omitempty"`
	// Data is sent only to a server that asks for it.
	Data *DataSummary `json:",omitempty"`
	// Recovery is its evidence about recoveries. Releases up to 0.8 do not send it.
	Recovery *recovery.Account `json:",omitempty"`
	// Departing is set once it has been told to leave. Releases up to 0.8 do not send it.
	Departing bool `json:",omitempty"`
}

// Inspector asks servers how they are, this one among them, and which cluster they are of.
type Inspector struct {
	Members *Members
	// Node is this server's part of Raft; nil on a client agent.
	Node *consensus.Node
	// Machine is this server's state, and Trouble returns why it is stuck or diverged. Both may be nil.
	Machine *state.Machine
	Trouble func() error
	// Now is this server's wall clock. It may be nil.
	Now func() time.Time
	// Call asks another server for something that is no question about the state.
	Call   func(ctx context.Context, id string, query []byte) ([]byte, error)
	Logger *slog.Logger
	// Memory returns this server's memory limit. It may be nil.
	Memory func() memory.Limit
	// Recovery returns this server's evidence about recoveries. It may be nil.
	Recovery func() *recovery.Account
	// CallOutside is Call for a server at an address, which may belong to another cluster.
	CallOutside func(ctx context.Context, id, address string, query []byte) ([]byte, error)

	limits sync.Map // the last memory.Limit of each other server, by ID
}

// MemoryLimits returns the memory limit of this server, and the lowest that a Raft peer has reported.
func (i *Inspector) MemoryLimits() (own, lowest memory.Limit) {
	own = i.Memory()
	lowest = own
	for _, p := range i.Node.Peers() {
		if limit, ok := i.limits.Load(p.ID); ok && limit.(memory.Limit).Bytes < lowest.Bytes {
			lowest = limit.(memory.Limit)
			if m, ok := i.Members.Server(p.ID); ok {
				lowest.Source += " of server " + m.Name
			}
		}
	}
	return own, lowest
}

// Answer returns this server's status. The body may hold a Raft index, for the state hash.
func (i *Inspector) Answer(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	stats := i.own()
	if string(body) == dataRequest && r.Forwarded && i.Machine != nil {
		stats.Data = i.summarize()
	}
	if len(body) == 8 {
		stats.Hash = i.ownHash(ctx, binary.BigEndian.Uint64(body))
	}
	return peer.SendJSON(send, stats)
}

// ownHash waits until a Raft index is applied, and returns the state hash there or nil.
func (i *Inspector) ownHash(ctx context.Context, index uint64) *mvcc.Sum {
	ctx, cancel := context.WithTimeout(ctx, hashWait)
	defer cancel()
	if i.Machine == nil || i.Node.WaitApplied(ctx, index) != nil {
		return nil
	}
	if hash, ok := i.Machine.HashAt(index); ok {
		return &hash
	}
	return nil
}

// HashAt returns a server's state hash at a Raft index.
func (i *Inspector) HashAt(ctx context.Context, id string, index uint64) (hash mvcc.Sum, err error) {
	var stats ServerStats
	if id == i.Members.ID {
		stats.Hash = i.ownHash(ctx, index)
	} else if stats, err = i.fetch(ctx, id, binary.BigEndian.AppendUint64(nil, index)); err != nil {
		return hash, err
	}
	if stats.Hash == nil {
		return hash, fmt.Errorf("server %s does not know its state hash at index %d", id, index)
	}
	return *stats.Hash, nil
}

// Stats asks a server how it is, as far as autopilot wants to know.
func (i *Inspector) Stats(ctx context.Context, id string) (leader.ServerStats, error) {
	stats, err := i.Status(ctx, id)
	return stats.ServerStats, err
}

// Status returns the status of a server, which may be this one.
func (i *Inspector) Status(ctx context.Context, id string) (ServerStats, error) {
	if id == i.Members.ID {
		return i.own(), nil
	}
	return i.fetch(ctx, id, nil)
}

func (i *Inspector) fetch(ctx context.Context, id string, request []byte) (ServerStats, error) {
	var out ServerStats
	body, err := i.Call(ctx, id, method.Stats.Request(request))
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return out, fmt.Errorf("cannot read the status of server %s: %w", id, err)
	}
	if out.Memory != nil {
		i.limits.Store(id, *out.Memory)
	}
	return out, nil
}

// own is what this server tells others of itself.
func (i *Inspector) own() ServerStats {
	stats := i.Node.Stats()
	out := ServerStats{
		ServerStats: leader.ServerStats{
			Commit: stats.CommitIndex, LastIndex: stats.LastLogIndex, LastTerm: stats.LastLogTerm,
			LastContact: i.Node.LastContact(), Full: i.Node.Full() != nil, Applied: i.Node.Applied(),
		},
		Cluster: i.Members.Cluster.Text(), Departing: i.Members.departing.Load(),
	}
	if i.Now != nil {
		out.Now = i.Now().UnixMilli()
	}
	if i.Memory != nil {
		out.Memory = new(i.Memory())
	}
	if i.Recovery != nil {
		out.Recovery = i.Recovery()
	}
	if i.Trouble != nil {
		if err := i.Trouble(); err != nil {
			out.Trouble = err.Error()
		}
	}
	if nonce, fresh := i.Node.Fresh(); fresh {
		out.Fresh = nonce
	}
	for _, p := range i.Node.Peers() {
		out.Peers++
		if p.Voter {
			out.Voters = append(out.Voters, p.ID)
		}
	}
	if id, ok := i.Node.Leader(); ok {
		out.Leader = id
	}
	return out
}

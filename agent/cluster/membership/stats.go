package membership

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/cluster/leader"
	"github.com/muster-sd/muster/agent/cluster/recovery"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/internal/mvcc"
)

// hashWait is how long a request for the state hash at a Raft index waits for that index to be
// applied.
const hashWait = 4 * time.Second

// ServerStats is the status that a server reports to other agents.
type ServerStats struct {
	leader.ServerStats
	// Voters lists the IDs of the voters in the server's Raft configuration. Peers is the number of
	// all servers in that configuration.
	Voters []string
	Peers  int
	// Leader is the ID of the leader that the server knows, or empty.
	Leader string
	// Cluster is the server's cluster ID, or empty while the ID is unknown.
	Cluster string `json:",omitempty"`
	// Hash is the server's state hash at the Raft index that the request named. It is nil if the
	// request named no index, or if the hash is unknown.
	Hash *mvcc.Hash `json:",omitempty"`
	// Memory is the server's memory limit.
	Memory *memory.Limit `json:",omitempty"`
	// Data summarizes the server's data. It is sent only if another server asks for it.
	Data *DataSummary `json:",omitempty"`
	// Recovery holds the server's outages, uptime and changes of address, from which other servers
	// decide whether they must stop after a disaster recovery.
	Recovery recovery.Account `json:",omitzero"`
	// Departing is true once the server has been asked to leave.
	Departing bool `json:",omitempty"`
	// Links is the result for [Inspector.Links]. It is sent only if another server asks for it.
	Links map[string]bool `json:",omitempty"`
}

// Inspector reports this server's status, and fetches the status and the cluster ID of other
// servers.
type Inspector struct {
	Members *Members
	// Servers sends an RPC of package method to the server with an ID; see forward.Store.
	Servers interface {
		Call(ctx context.Context, id string, query []byte) ([]byte, error)
	}
	// Client holds the connections that Servers uses.
	Client  *rpc.Client
	Outside *Outside
	Memory  *memory.Detector
	Logger  *slog.Logger

	// The remaining components are nil on a client agent.
	Node     *consensus.Node
	Machine  *state.Machine
	Replica  *replica.Store
	Recovery *recovery.Monitor

	limits sync.Map // the last memory.Limit of each other server, by ID
}

// MemoryLimits returns the memory limit of this server, and the lowest that a Raft peer has reported.
func (i *Inspector) MemoryLimits() (own, lowest memory.Limit) {
	own = i.Memory.Limit()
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

// Serve serves a status RPC with this server's [ServerStats]. The body is empty, or is
// dataRequest, or begins with linksRequest, or is the Raft index at which the caller wants the
// state hash.
func (i *Inspector) Serve(ctx context.Context, r *rpc.QueryRequest, body []byte, send func(rpc.Reply) error) error {
	stats, fromServer := i.own(), r.Forwarded && !r.Client
	if string(body) == dataRequest && fromServer {
		stats.Data = i.summarize()
	}
	if live, ok := parseLinksRequest(body); ok && fromServer {
		stats.Links = i.testLinks(ctx, stats.Voters, live)
	}
	if len(body) == 8 {
		stats.Hash = i.ownHash(ctx, binary.BigEndian.Uint64(body))
	}
	return method.SendJSON(send, stats)
}

// ownHash waits until a Raft index is applied, and returns this server's state hash at that index.
// It returns nil if the wait fails or the hash is unknown.
func (i *Inspector) ownHash(ctx context.Context, index uint64) *mvcc.Hash {
	ctx, cancel := context.WithTimeout(ctx, hashWait)
	defer cancel()
	if i.Node.WaitApplied(ctx, index) != nil {
		return nil
	}
	if hash, ok := i.Machine.HashAt(index); ok {
		return &hash
	}
	return nil
}

// HashAt returns a server's state hash at a Raft index.
func (i *Inspector) HashAt(ctx context.Context, id string, index uint64) (hash mvcc.Hash, err error) {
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

// Stats returns the part of a server's status that Autopilot needs.
func (i *Inspector) Stats(ctx context.Context, id string) (leader.ServerStats, error) {
	stats, err := i.Status(ctx, id)
	return stats.ServerStats, err
}

// RecoveryStatus returns the part of a server's status that package recovery needs.
func (i *Inspector) RecoveryStatus(ctx context.Context, id string) (recovery.Status, error) {
	stats, err := i.Status(ctx, id)
	return stats.forRecovery(), err
}

func (s *ServerStats) forRecovery() recovery.Status {
	return recovery.Status{Cluster: s.Cluster, Leader: s.Leader, Voters: s.Voters, LastIndex: s.LastIndex, Now: time.UnixMilli(s.Now), Account: s.Recovery}
}

// Departing reports whether a server responds that it has been asked to leave.
func (i *Inspector) Departing(ctx context.Context, id string) bool {
	stats, err := i.Status(ctx, id)
	return err == nil && stats.Departing
}

// Admit tells a server that started without Raft state that it has caught up, and may vote. nonce
// is that server's [leader.ServerStats.Uninitialized].
func (i *Inspector) Admit(ctx context.Context, id, nonce string) error {
	_, err := i.Servers.Call(ctx, id, method.Admit.Request([]byte(nonce)))
	return err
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
	body, err := i.Servers.Call(ctx, id, method.Stats.Request(request))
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

// own returns this server's status, without Hash, Data and Links.
func (i *Inspector) own() ServerStats {
	stats := i.Node.Stats()
	out := ServerStats{
		Commit: stats.CommitIndex, LastIndex: stats.LastLogIndex, LastTerm: stats.LastLogTerm,
		LastContact: i.Node.LastContact(), Full: i.Node.Full() != nil, Applied: i.Node.Applied(), Now: i.Replica.Clock.Now().UnixMilli(),
		Cluster: i.Members.Cluster.Text(), Departing: i.Members.departing.Load(), Memory: new(i.Memory.Limit()), Recovery: i.Recovery.Account(),
	}
	if err := i.Replica.Trouble(); err != nil {
		out.Trouble = err.Error()
	}
	if nonce, fresh := i.Node.Uninitialized(); fresh {
		out.Uninitialized = nonce
	}
	peers := i.Node.Peers()
	out.Peers, out.Voters = len(peers), consensus.Voters(peers)
	if id, ok := i.Node.Leader(); ok {
		out.Leader = id
	}
	out.CutOff = i.Replica.CutOff() || i.hasFailed(out.Leader)
	return out
}

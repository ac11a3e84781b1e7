package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/peer"
	"github.com/muster-sd/muster/agent/rpc"
)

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
}

// Inspector asks servers how they are, this one among them, and which cluster they are of.
type Inspector struct {
	Members *Members
	// Node is this server's part of Raft; nil on a client agent.
	Node *consensus.Node
	// Call asks another server for something that is no question about the state.
	Call   func(ctx context.Context, id string, query []byte) ([]byte, error)
	Logger *slog.Logger
}

// Answer answers another agent that asks how this server is.
func (i *Inspector) Answer(_ context.Context, _ *rpc.QueryRequest, _ []byte, send func(rpc.Reply) error) error {
	return peer.SendJSON(send, i.own())
}

// Stats asks a server how it is, as far as autopilot wants to know.
func (i *Inspector) Stats(ctx context.Context, id string) (leader.ServerStats, error) {
	stats, err := i.ask(ctx, id)
	return stats.ServerStats, err
}

// ask asks a server how it is; of itself it knows.
func (i *Inspector) ask(ctx context.Context, id string) (ServerStats, error) {
	if id == i.Members.ID {
		return i.own(), nil
	}
	var out ServerStats
	body, err := i.Call(ctx, id, []byte{peer.Stats})
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(body, &out); err != nil {
		return out, fmt.Errorf("cannot read the status of server %s: %w", id, err)
	}
	return out, nil
}

// own is what this server tells others of itself.
func (i *Inspector) own() ServerStats {
	stats := i.Node.Stats()
	out := ServerStats{
		ServerStats: leader.ServerStats{
			Commit: stats.CommitIndex, LastIndex: stats.LastLogIndex, LastTerm: stats.LastLogTerm,
			LastContact: i.Node.LastContact(), Full: i.Node.Full() != nil,
		},
		Cluster: i.Members.Cluster.Text(),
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

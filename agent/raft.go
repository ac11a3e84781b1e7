package agent

import (
	"fmt"
	"net"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/internal/sharednode"
	"github.com/muster-sd/muster/agent/leader"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/state"
)

// raftLayer holds a server's replicated state and its port. Its pointers are nil on a client agent.
type raftLayer struct {
	mux       *rpc.Mux
	node      *consensus.Node
	replica   *replica.Store
	sessions  leader.Sessions
	timers    *sharednode.Timers
	autopilot leader.Autopilot
}

// openRaft opens the state of a server, in memory in dev mode and otherwise from disk. The layer
// takes over the server port. replayed is called once the stored log is applied.
func openRaft(p *process, n *identity, g *gossipLayer, auto *autoEncrypt, calls *callLayer, port net.Listener, replayed func()) (*raftLayer, error) {
	c, s := p.config, new(raftLayer)
	if !c.Server {
		return s, n.dir.StoreNodeID(n.id)
	}
	s.mux = rpc.NewMux(rpc.MuxConfig{
		Listener: countedListener{port, p.telemetry, "rpc.accept_conn"}, ID: n.id, Cluster: g.cluster.ID, ConnsPerClient: c.RPCMaxConnsPerClient,
		Members: g.pool.Size, IsServer: g.members.HasServerAt,
		HandshakeTimeout: c.RPCHandshakeTimeout, Security: auto.portSecurity(n.certs), Logger: p.part("server.rpc"),
	})
	p.undo.push("server port", s.mux.Close)

	dir, outdate := "", func() error { return nil }
	if c.DataDir != "" && !c.Dev {
		dir, outdate = n.dir.Raft(), n.dir.Outdate
	}
	node, err := consensus.Open(consensus.Config{
		ID:         n.id,
		Name:       p.config.NodeName,
		NameOf:     g.members.ServerName,
		Dir:        dir,
		FSM:        g.machine,
		CheckEntry: state.CheckEntry,
		Outdate:    outdate,
		Stored:     g.machine.Expect,
		Replayed:   replayed,
		Stream: stream{
			Listener: countedListener{s.mux.Raft(), p.telemetry, "rpc.raft_handoff"},
			dialer:   rpc.Dialer{ID: n.id, Cluster: g.cluster.ID, Resolve: g.members.Resolve, Net: p.network.Dial, TLS: n.certs.Outgoing},
		},
		Now:               p.network.now,
		FirstCommand:      func() []byte { return afterRecovery(p, g) },
		Multiplier:        c.RaftMultiplier,
		PreVoteDisabled:   c.RaftPreVoteDisabled,
		SnapshotThreshold: uint64(c.RaftSnapshotThreshold),
		SnapshotInterval:  c.RaftSnapshotInterval,
		TrailingLogs:      uint64(c.RaftTrailingLogs),
		Faults:            p.network.Faults,
		Logger:            p.part("server.raft"),
	})
	if err != nil {
		return nil, err
	}
	p.undo.push("Raft node", node.Stop)
	s.node = node
	s.replica = replica.New(n.access.guard(replica.Config{
		ID: n.id, Datacenter: c.Datacenter, Machine: g.machine, Node: node, Leader: calls.forward, Elsewhere: calls.forward.Elsewhere, Admit: g.versions.Admit, Hold: c.RPCHoldTimeout, Now: p.network.now,
		Sessions: &s.sessions, Measure: p.telemetry.Command, Took: p.telemetry.Took, Exceeded: p.telemetry.Exceeded,
		Rights: p.network.Rights, Failover: calls.gateway.Failover, Logger: p.part("server"),
		Budget: p.budget, LiveHeap: p.network.LiveHeap,
		Quotas: state.Quotas{Etcd: c.Etcd.QuotaBytes, ZooKeeper: c.ZooKeeper.QuotaBytes},
	}))
	s.timers = newSharedTimers(p, s.replica)
	s.replica.SharedTimers = s.timers
	s.replica.SetLimits(c.RequestLimitsMode, c.RequestReadRate, c.RequestWriteRate)
	if err := ownsData(node.Peers(), n.id, n.dir); err != nil {
		return nil, err
	}
	return s, n.dir.StoreNodeID(n.id)
}

// ownsData rejects the data of another server that was the only peer, because this server could
// never lead with it. A server that was removed from a larger cluster can be added again.
func ownsData(peers []consensus.Peer, id string, dir *datadir.Dir) error {
	if len(peers) != 1 || peers[0].ID == id {
		return nil
	}
	return fmt.Errorf("the data in %s belongs to the server with the node ID %s, and this node has the ID %s: configure that node_id, or use another data directory",
		dir.Path(), peers[0].ID, id)
}

// stream is Raft's transport to other servers.
type stream struct {
	net.Listener
	dialer rpc.Dialer
}

// Dial connects to the server with an ID.
func (s stream) Dial(id string, timeout time.Duration) (net.Conn, error) {
	return s.dialer.Dial(rpc.ProtocolRaft, id, timeout)
}

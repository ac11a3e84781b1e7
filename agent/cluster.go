package agent

import (
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/events"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/wan"
	"github.com/muster-sd/muster/agent/jobs"
	"github.com/muster-sd/muster/agent/membership"
	"github.com/muster-sd/muster/agent/rpc"
	"github.com/muster-sd/muster/agent/self"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
)

// The files of the last known members and of the gossip keys, in the gossip directory.
const (
	memberFile = "local.snapshot"
	keyFile    = "local.keyring"
)

// openPool joins nothing yet, but listens for those who join.
func (a *Agent) openPool() error {
	c := a.config
	var view func() *state.View
	if c.Server {
		a.machine = state.NewMachine()
		a.machine.Measure = a.telemetry.Applied
		view = a.machine.View
	}
	a.cluster = membership.NewCluster(c.NodeName, view, a.logger)
	takeJob := func([]byte) {
		a.part("exec").Info("ignoring a remote exec request because disable_remote_exec is true")
	}
	if c.RemoteExec {
		a.jobs = jobs.New(jobs.Config{Node: c.NodeName, Token: a.access.agentToken, Logger: a.part("exec")})
		takeJob = a.jobs.Hear
	}
	a.events = events.New(events.Config{
		Node:     c.NodeName,
		Services: func() []*catalog.Service { return a.local.Services() },
		Spread:   func(payload []byte) error { return a.pool.Broadcast(membership.EventOfPeople, payload) },
		Taken:    map[string]func([]byte){jobs.EventName: takeJob},
		Logger:   a.part("events"),
	})
	hear := func(kind byte, clock uint64, payload []byte) {
		if kind == membership.EventOfPeople {
			a.telemetry.Count("serf.events")
			a.events.Hear(clock, payload)
			return
		}
		a.cluster.Hear(kind, payload)
	}
	cfg := gossip.Config{
		Self:           self.Member(c, a.id, a.sockets.ServerPort()),
		Bind:           netip.AddrPortFrom(c.SerfLANAddr, uint16(max(c.Ports.SerfLAN, 0))),
		Datacenter:     c.Datacenter,
		Key:            c.Encrypt,
		VerifyIncoming: c.EncryptVerifyIncoming, VerifyOutgoing: c.EncryptVerifyOutgoing,
		Allowed: c.SerfLANAllowed,
		Timing: gossip.Timing{
			GossipInterval: c.GossipLAN.GossipInterval, GossipNodes: c.GossipLAN.GossipNodes,
			ProbeInterval: c.GossipLAN.ProbeInterval, ProbeTimeout: c.GossipLAN.ProbeTimeout,
			SuspicionMult: c.GossipLAN.SuspicionMult, RetransmitMult: c.GossipLAN.RetransmitMult,
			ReconnectInterval: a.network.Reconnect,
		},
		ReconnectTimeout: c.ReconnectTimeout,
		RejoinAfterLeave: c.RejoinAfterLeave,
		Filter:           a.network.Gossip,
		Event:            hear,
		Logger:           a.part("gossip"),
	}
	a.advertiseProtocols(cfg.Self)
	delete(cfg.Self.Tags, wan.PortTag) // until the port is bound
	if a.network.GossipAddr.IsValid() {
		cfg.Bind = a.network.GossipAddr
	}
	if c.DataDir != "" {
		cfg.SnapshotPath = filepath.Join(a.dir.Gossip(), memberFile)
		if !c.DisableKeyringFile {
			cfg.KeyringPath = filepath.Join(a.dir.Gossip(), keyFile)
		}
	}
	p, err := gossip.Open(cfg)
	if err != nil {
		return fmt.Errorf("cannot start gossip (see ports.serf_lan): %w", err)
	}
	a.undo.push("gossip pool", p.Close)
	a.pool = p
	a.cluster.SetPool(p)
	peers := func() []consensus.Peer {
		if a.node == nil {
			return nil
		}
		return a.node.Peers()
	}
	a.members = &membership.Members{Pool: p, Cluster: a.cluster, ID: a.id, Address: a.ServerAddr(), Peers: peers}
	return nil
}

// openCalls makes what other servers are asked through.
func (a *Agent) openCalls() error {
	members := a.pool.Live
	if a.config.Server {
		members = nil // servers are few, and must find the leader quickly
	}
	a.rpcClient = rpc.NewClient(rpc.ClientConfig{
		Members: members,
		ID:      a.id, Cluster: a.cluster.ID, Resolve: a.resolveServer, Dial: a.network.Dial, TLS: a.certs.Outgoing, Logger: a.part("client.rpc"),
	})
	a.undo.push("RPC client", a.rpcClient.Close)
	a.versions = &membership.Versions{Members: a.members, Needs: a.network.Needs, Machine: a.machine}
	a.forward = forward.New(forward.Config{
		ID: a.id, Datacenter: a.config.Datacenter, Pool: a.members, Calls: countedCalls{a.rpcClient, a.telemetry}, Exceeded: func() { a.telemetry.Count("client.rpc.exceeded") },
		Admit: a.versions.Admit, Measure: a.telemetry.Command, Hold: a.config.RPCHoldTimeout, Now: a.network.now,
		TimeoutFactor: a.rpcClient.TimeoutFactor,
	})
	limitForward(a.forward, a.config)
	return nil
}

package agent

import (
	"context"
	"crypto/tls"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/internal/sharednode"
	"github.com/muster-sd/muster/agent/internal/store"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
)

// newSharedMember returns a server's part in a shared node. Every server has one, because a reload can set shared_node.
func newSharedMember(p *process, n *identity, g *gossipLayer, servers *forward.Store, r *replica.Store, st *store.Store, own *local.Registry) *sharednode.Member {
	c, logger := p.config, p.part("shared_node")
	// With CurrentTLS, a check keeps no client between its runs.
	options := check.Options{CurrentTLS: func() *tls.Config { return nil }, OutputMaxSize: c.CheckOutputMaxSize, Dial: p.network.DialCheck, Logger: logger}
	if c.AgentTLSForChecks {
		options.CurrentTLS = n.certs.Checks
	}
	return sharednode.New(sharednode.Config{
		Node: func() string { return p.reload.running.Load().SharedNode },
		Self: shared.Member{ID: n.id, Name: c.NodeName}, Address: c.AdvertiseAddr,
		Own: own, Replica: r, Versions: g.versions, Apply: st.Apply, Call: servers.Call,
		DNSReads: func(node string) bool {
			if n.access.rights == nil {
				return true
			}
			caller, err := n.access.rights.Asker(g.machine.View(), n.access.tokens.DNS())
			return err == nil && caller.Decide(acl.Node, node, acl.Read).Allowed
		},
		CheckOptions: options, FileLimit: config.FileLimit(), OutputInterval: c.CheckUpdateInterval,
		DiscardOutput: func() bool { return p.reload.running.Load().DiscardCheckOutput },
		CheckRan:      p.telemetry.CheckRan, Count: p.telemetry.CountOfNode, Logger: logger,
	})
}

// newSharedTimers returns the leader's part in all shared nodes.
func newSharedTimers(p *process, r *replica.Store) *sharednode.Timers {
	return &sharednode.Timers{
		View: r.Machine.View, Leading: r.Node.Leading, OutputInterval: p.config.CheckUpdateInterval, Logger: p.part("shared_node"),
		Apply: func(ctx context.Context, cause string, cmd any) error {
			return r.ApplyOwn(ctx, mvcc.WriteOptions{Origin: mvcc.Origin{Node: p.config.NodeName, Endpoint: cause}}, cmd)
		},
	}
}

// setSharedGauges updates the gauges of each shared node.
func setSharedGauges(p *process, v *state.View, m *sharednode.Member) {
	for _, n := range v.Shared.Nodes(nil) {
		running := 0
		if catalog.SameName(n.Name, p.reload.running.Load().SharedNode) {
			running = m.Running()
		}
		p.telemetry.SetOfNode("muster.shared.instances", n.Name, n.Instances)
		p.telemetry.SetOfNode("muster.shared.members", n.Name, len(n.Members))
		p.telemetry.SetOfNode("muster.shared.checks_running", n.Name, running)
	}
}

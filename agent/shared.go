package agent

import (
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/local/sharednode"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/shared"
)

// newSharedMember returns the component with which a server takes part in a shared node, which is a
// catalog node whose instances can be registered at any server. Every server has this component,
// because a reload can set shared_node.
func newSharedMember(p *process, n *identity, servers *forward.Store, r *replica.Store, st *store.Store, own *local.Registry) *sharednode.Member {
	c, logger := p.config, p.componentLogger("shared_node")
	options := check.Options{
		Guard: &sharednode.Guard{Address: c.AdvertiseAddr, Listeners: listenAddrs(c), Settings: &p.reload.running},
		Certs: checkCerts(c, n), Network: p.hooks.CheckNetwork, Ports: p.listeners, Prober: p.prober,
		OutputMaxSize: c.CheckOutputMaxSize, Logger: logger,
	}
	return sharednode.New(sharednode.Config{
		Settings: &p.reload.running, Self: shared.Member{ID: n.id, Name: c.NodeName}, Address: c.AdvertiseAddr,
		Own: own, Replica: r, Store: st, Servers: servers, Enforcer: n.access.rights, Tokens: n.access.tokens,
		CheckOptions: options, FileLimit: config.FileLimit(), MemoryLimit: p.memory.Limit().Bytes, OutputInterval: c.CheckUpdateInterval,
		Metrics: p.telemetry, Logger: logger,
	})
}

// listenAddrs returns the addresses on which a server listens. A disabled port may be listed as
// port 0.
func listenAddrs(c *config.Config) []netip.AddrPort {
	at := func(ip netip.Addr, port int) netip.AddrPort { return netip.AddrPortFrom(ip, uint16(max(port, 0))) }
	all := []netip.AddrPort{at(c.BindAddr, c.Ports.Server), at(c.SerfLANAddr, c.Ports.SerfLAN), at(c.WAN.BindAddr, c.Ports.SerfWAN)}
	for _, text := range slices.Concat(c.HTTPAddrs, c.HTTPSAddrs, c.DNSAddrs, c.DNSTLSAddrs, c.Etcd.Addrs, c.ZooKeeper.Addrs, c.XDS.Addrs) {
		if addr, err := netip.ParseAddrPort(text); err == nil { // otherwise it is a Unix socket
			all = append(all, addr)
		}
	}
	return all
}

// newSharedTimers returns the timers that the leader runs for all shared nodes, such as those of
// their TTL checks.
func newSharedTimers(p *process, r *replica.Store) *sharednode.Timers {
	return &sharednode.Timers{
		NodeName: p.config.NodeName, Machine: r.Machine, Raft: r.Node, Replica: r,
		OutputInterval: p.config.CheckUpdateInterval, Logger: p.componentLogger("shared_node"),
	}
}

// setSharedGauges updates the gauges of each shared node.
func setSharedGauges(p *process, v *state.View, m *sharednode.Member) {
	for _, n := range v.Shared.Nodes(nil) {
		running := 0
		if catalog.SameName(n.Name, p.reload.running.SharedNode()) {
			running = m.Running()
		}
		p.telemetry.SetOfNode("muster.shared.instances", n.Name, n.Instances)
		p.telemetry.SetOfNode("muster.shared.members", n.Name, len(n.Members))
		p.telemetry.SetOfNode("muster.shared.checks_running", n.Name, running)
	}
}

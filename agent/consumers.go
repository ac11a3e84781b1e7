package agent

import (
	"github.com/muster-sd/muster/agent/diagnose/consumers"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/dnsserver"
)

// newConsumerTable returns the record of which clients (consumers) look up each service at this
// agent.
func newConsumerTable(p *process, st *store.Store) *consumers.Table {
	table := consumers.NewTable(consumers.IdentifyWith(st.Access()))
	table.Shrink(p.network.shrink())
	return table
}

// newConsumers returns the component that reports the consumers in table, and that collects such
// reports from other agents. dns is nil if DNS is off.
func newConsumers(p *process, g *gossipLayer, calls *callLayer, s *raftLayer, v *serverServices, st *store.Store,
	registry *local.Registry, table *consumers.Table, dns *dnsserver.Server) *consumers.Surveyor {
	c := consumers.Config{
		Table: table, Inbox: g.consumerRequests, Members: g.members, Access: st.Access(), Local: registry, DNS: dns,
		Router: route.Router{Servers: calls.forward, Remote: calls.remote}, ServesXDS: len(p.config.XDS.Addrs) > 0,
	}
	if p.config.Server {
		c.Replica, c.Readers, c.Shared, c.SharedTimers = s.replica, consumers.NewReaders(), v.member, s.timers
	}
	return consumers.NewSurveyor(c)
}

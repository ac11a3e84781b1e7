package agent

import (
	"github.com/muster-sd/muster/agent/diagnose/consumers"
	"github.com/muster-sd/muster/agent/diagnose/doctor"
	"github.com/muster-sd/muster/agent/local"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/dnsserver"
)

// newDoctor returns the component behind "muster doctor". It looks for problems in the whole
// datacenter, and reports this agent's state when another agent runs the doctor.
func newDoctor(p *process, g *gossipLayer, calls *callLayer, v *serverServices, st *store.Store) *doctor.Doctor {
	c := p.config
	d := &doctor.Doctor{
		Node: c.NodeName, Datacenter: c.Datacenter, Dev: c.Dev, Router: route.Router{Servers: calls.forward, Remote: calls.remote},
		Store: st, Inspector: v.inspector, Operator: newOperator(p, calls, v, st), Access: st.Access(),
		Running: &p.reload.running, Witness: calls.witness, Responder: v.responder, Logger: p.logger,
		Surveyor: &doctor.Surveyor{
			Inbox: g.surveys, Members: g.members, Servers: calls.forward, Server: c.Server, Now: p.hooks.Clock.Now,
		},
	}
	if c.Server {
		d.Surveyor.History = g.machine.History()
	}
	return d
}

// newProber returns the part of "muster doctor" that tests this agent itself. Call it only after
// all other components of the agent have been built.
func (a *Agent) newProber() *doctor.Prober {
	p := &doctor.Prober{
		Started: a.config, Running: &a.reload.running, Load: a.reload.load, Members: a.members, Inspector: a.inspector, KeyGate: a.keyGate,
		Client: a.rpcClient, Certs: a.certs, Local: a.local, Archives: a.archives, Sockets: &a.sockets, HTTP: a.handler, Incidents: &a.incidents,
		Server: a.rpcServer, Shared: a.member, Responder: a.responder, Cache: a.store.Cache(),
		Dir: a.dir, Tokens: a.access.tokens, Access: a.store.Access(), Containers: a.containers, Audit: a.audit, StalledLogs: a.stalledLogs,
		HadAddress: doctor.IsLocal(a.pool.Addr().Addr()), OnHost: a.onHost, Restarts: a.dir.RecordStart(a.started),
	}
	if a.ports.xdsServer != nil {
		p.XDS = a.ports.xdsServer
	}
	if a.dns != nil {
		p.DNS, p.Explainer = a.dns, a.handler.Why
	}
	return p
}

// newConsumerTable returns the record of which clients (consumers) look up each service at this
// agent.
func newConsumerTable(p *process, st *store.Store) *consumers.Table {
	table := consumers.NewTable(consumers.IdentifyWith(st.Access()))
	table.Shrink(p.hooks.shrink())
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

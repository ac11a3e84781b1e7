package agent

import (
	"context"
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/diagnose/doctor"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/routing/store"
)

// newDoctor returns the component behind "muster doctor". It looks for problems in the whole
// datacenter, and reports this agent's state when another agent runs the doctor.
func newDoctor(p *process, n *identity, g *gossipLayer, calls *callLayer, s *raftLayer, v *serverServices, st *store.Store, late *lateComponents) *doctor.Doctor {
	report := func(context.Context) doctor.Report {
		// Report the listeners from the initial configuration, because a reload does not change
		// them, but take the TLS settings from the latest reload.
		c := *p.config
		c.TLS = p.reload.running.Load().TLS
		provesKey, oldMembers := g.keyGate.Primary() != nil, []string(nil)
		if provesKey && c.Server {
			unproven := g.keyGate.UnprovenMembers()
			oldMembers = slices.Concat(unproven.Servers, unproven.Clients, unproven.Remote)
			oldMembers = oldMembers[:min(len(oldMembers), doctor.MaxOldMembers)]
		}
		r := doctor.Report{
			Node: c.NodeName, ACLs: c.ACL.Enabled, Expiring: n.certs.Expiring(), Exposed: c.ExposuresGiven(provesKey && len(oldMembers) == 0), OldMembers: oldMembers,
			Rejected: late.local.Rejections(),
			Saves:    v.archives.Saves(), Cache: doctor.ReportCache(st.Cache().Status()), DockerServices: c.DockerServices,
		}
		registered, heaviest := late.local.MemoryUsage()
		r.RegisteredBytes, r.RegisteredLimit, r.HeaviestService = registered.Bytes, registered.Capacity, heaviest
		if at := g.pool.Addr(); !at.Addr().IsLoopback() && !(g.pool.Encrypted() && c.EncryptVerifyIncoming) {
			r.Exposed = append(r.Exposed, config.Exposure{
				Kind:    doctor.GossipExposure,
				Problem: fmt.Sprintf("any client that can reach %s can join the gossip pool", at),
				Fix:     "enable gossip encryption in three rolling restarts, as docs/operations/encryption.md#gossip-encryption describes",
			})
		}
		if s.replica != nil {
			r.Shared, r.RefusedBy = v.member.Problems(), doctor.ReportRefusers(v.responder.Refusers())
			// Only the server with the lowest memory limit reports the data size, because that
			// server's limit restricts the whole cluster.
			if own, lowest := v.inspector.MemoryLimits(); own.Bytes == lowest.Bytes {
				r.DataBytes, r.DataLimit, r.Stores = g.machine.View().Bytes(), s.replica.Ceiling(), g.machine.View().LargestStores()
			}
		}
		if lost, cause := p.audit.Lost(); cause != nil {
			r.AuditFault = fmt.Sprintf("%d so far, because %v", lost, cause)
		}
		return r
	}
	c := p.config
	d := &doctor.Doctor{
		Node: c.NodeName, Datacenter: c.Datacenter, Dev: c.Dev, Router: route.Router{Servers: calls.forward, Remote: calls.remote},
		Store: st, Inspector: v.inspector, Autopilot: newOperator(p, calls, v, st).AutopilotHealth, Access: st.Access(),
		OnlyPassing: func() bool { return p.reload.running.Load().DNS.OnlyPassing }, Witness: calls.witness, Responder: v.responder, Logger: p.logger,
		Surveyor: &doctor.Surveyor{
			Inbox: g.surveys, Members: g.members, Servers: calls.forward, Server: c.Server, Report: report, Now: p.network.now,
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
		Started: a.config, Running: a.reload.running.Load, Load: a.reload.load, Members: a.members, Client: a.rpcClient, Server: a.rpcServer,
		Certs: a.certs, Local: a.local, Sockets: &a.sockets, Incidents: &a.incidents, Dir: a.dir, Tokens: a.access.tokens, Access: a.store.Access(),
		HadAddress: doctor.IsLocal(a.pool.Addr().Addr()), OnHost: a.onHost, Restarts: a.dir.RecordStart(a.started),
		Refused: a.handler.RefusedRegistrations, XDSFaults: a.ports.xds.faults, Containers: a.containers, StalledLogs: a.stalledLogs,
	}
	if a.dns != nil {
		p.DNS, p.Explainer = a.dns, a.handler.Why
	}
	return p
}

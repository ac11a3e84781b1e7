package agent

import (
	"context"
	"fmt"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/internal/doctor"
	"github.com/muster-sd/muster/agent/internal/route"
	"github.com/muster-sd/muster/agent/internal/store"
)

// newDoctor returns the component that examines the datacenter, and responds to the examinations of others.
func newDoctor(p *process, n *identity, g *gossipLayer, calls *callLayer, s *raftLayer, v *serverServices, st *store.Store, late *later) *doctor.Doctor {
	report := func(ctx context.Context) doctor.Report {
		c := *p.config // a reload changes no listener, but does change the TLS settings
		c.TLS = p.reload.running.Load().TLS
		r := doctor.Report{
			Node: c.NodeName, ACLs: c.ACL.Enabled, Expiring: n.certs.Expiring(), Exposed: c.Exposures(), Rejected: late.local.Rejections(),
		}
		if at := g.pool.Addr(); !at.Addr().IsLoopback() && !(g.pool.Encrypted() && c.EncryptVerifyIncoming) {
			r.Exposed = append(r.Exposed, config.Exposure{
				Problem: fmt.Sprintf("any client that can reach %s can join the gossip pool", at),
				Fix:     `set encrypt to the same key from "muster keygen" on all agents, and leave encrypt_verify_incoming enabled`,
			})
		}
		if tokens := n.access.tokens; tokens != nil {
			var dns *string
			if len(c.DNSAddrs) > 0 {
				dns = new(tokens.DNS())
			}
			r.Tokens = doctor.CheckTokens(ctx, st.Access(), tokens.Agent(), dns)
		}
		if s.replica != nil {
			if own, lowest := v.inspector.MemoryLimits(); own.Bytes == lowest.Bytes { // otherwise a smaller server is the cause
				r.DataBytes, r.DataLimit, r.Stores = g.machine.View().Bytes(), s.replica.Ceiling(), g.machine.View().LargestStores()
			}
		}
		if lost, cause := p.audit.Lost(); cause != nil {
			r.AuditFault = fmt.Sprintf("%d so far, because %v", lost, cause)
		}
		return r
	}
	c := p.config
	return &doctor.Doctor{
		Node: c.NodeName, Datacenter: c.Datacenter, Dev: c.Dev, Router: route.Router{Servers: calls.forward, Remote: calls.remote},
		Store: st, Inspector: v.inspector, Autopilot: newOperator(p, calls, v, st).AutopilotHealth, Access: st.Access(),
		OnlyPassing: func() bool { return p.reload.running.Load().DNS.OnlyPassing },
		Surveyor: &doctor.Surveyor{
			Inbox: g.surveys, Members: g.members, Servers: calls.forward, Server: c.Server, Report: report, Now: p.network.now,
		},
	}
}

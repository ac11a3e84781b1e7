package agent

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/diagnose/consumers"
	"github.com/muster-sd/muster/agent/replica"
	"github.com/muster-sd/muster/agent/routing/route"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/internal/mvcc"
)

// newConsumers returns the component that records which clients (consumers) look up each service at
// this agent, and that collects such records from other agents. local is nil on a client agent.
func newConsumers(p *process, g *gossipLayer, calls *callLayer, local *replica.Store, st *store.Store) *consumers.Surveyor {
	var identify consumers.Identify
	if access := st.Access(); access != nil {
		identify = func(ctx context.Context, token, service string) (accessor string, denied bool) {
			client, err := access.Authorizer(ctx, token)
			if err != nil {
				return "", mvcc.CodeOf(err) == mvcc.Denied
			}
			return client.Accessor, service != "" && client.Check(acl.Service, service, acl.Read) != nil
		}
	}
	c := consumers.Config{
		Table: consumers.NewTable(identify), Inbox: g.consumerRequests, Members: g.members, Access: st.Access(),
		Router: route.Router{Servers: calls.forward, Remote: calls.remote}, ServesXDS: len(p.config.XDS.Addrs) > 0,
	}
	c.Table.Shrink(p.network.shrink())
	if local != nil {
		c.Replica, c.Readers = local, consumers.NewReaders()
	}
	return consumers.NewSurveyor(c)
}

// connectConsumers gives the component that tracks the consumers (clients) of services access to
// the local registry, the shared node and the DNS server. Those three do not exist yet when that
// component is built.
func (a *Agent) connectConsumers() {
	a.consumers.Findings = func(sharedNode, id string, since time.Time) map[string]check.Finding {
		if sharedNode != "" && a.member != nil {
			return a.member.Recheck(a.timers, sharedNode, id, since)
		}
		return a.local.Recheck(id, since)
	}
	a.consumers.DNSTTL = func(string) time.Duration { return 0 }
	if a.dns != nil {
		a.consumers.DNSTTL = a.dns.ServiceTTL
	}
}

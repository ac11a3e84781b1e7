package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/gossip/wan"
	"github.com/muster-sd/muster/agent/routing/store"
	"github.com/muster-sd/muster/catalog/acl"
)

// openWAN opens the gossip pool that connects a server to other datacenters.
func (g *gossipLayer) openWAN(p *process) (err error) {
	g.wan, err = wan.Open(wan.Config{
		Agent: p.config, LAN: g.pool, Filter: p.network.Gossip, Reconnect: p.network.Reconnect, Logger: p.componentLogger("gossip.wan"),
	})
	if err == nil {
		p.cleanups.push("WAN gossip pool", g.wan.Close)
	}
	return err
}

// newFederation returns the handler of requests that span all datacenters.
func newFederation(pool *wan.Pool, calls *callLayer, s *store.Store) *wan.Federation {
	return &wan.Federation{
		Pool: pool, CallLocal: calls.forward.Call, CallRemote: calls.remote.Call,
		AuthorizeKeyring: func(ctx context.Context, token string, want acl.Access) error {
			return authorizeRemote(ctx, s, token, acl.Keyring, "", want)
		},
	}
}

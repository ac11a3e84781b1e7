package agent

import (
	"context"

	"github.com/muster-sd/muster/agent/internal/wan"
	"github.com/muster-sd/muster/catalog/acl"
)

// openWAN opens the gossip pool that connects a server to other datacenters.
func (a *Agent) openWAN() (err error) {
	a.wan, err = wan.Open(wan.Config{
		Agent: a.config, LAN: a.pool, Filter: a.network.Gossip, Reconnect: a.network.Reconnect, Logger: a.part("gossip.wan"),
	})
	if err == nil {
		a.undo.push("WAN gossip pool", a.wan.Close)
	}
	return err
}

// federation returns the handler of requests that span all datacenters.
func (a *Agent) federation() *wan.Federation {
	return &wan.Federation{Pool: a.wan, CallLocal: a.forward.Call, CallRemote: a.remote.Call, AuthorizeKeyring: a.authorizeKeyring}
}

func (a *Agent) authorizeKeyring(ctx context.Context, token string, want acl.Access) error {
	return a.authorizeRemote(ctx, token, acl.Keyring, "", want)
}

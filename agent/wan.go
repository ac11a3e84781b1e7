package agent

import (
	"github.com/muster-sd/muster/agent/gossip/portkey"
	"github.com/muster-sd/muster/agent/gossip/wan"
)

// openWAN opens the gossip pool that connects a server to other datacenters. It also creates the
// key gate, which needs the members of both pools.
func (g *gossipLayer) openWAN(p *process) (err error) {
	g.wan, err = wan.Open(wan.Config{
		Agent: p.config, LAN: g.pool, Filter: p.network.Gossip, Reconnect: p.network.Reconnect, Logger: p.componentLogger("gossip.wan"),
	})
	if err != nil {
		return err
	}
	p.cleanups.push("WAN gossip pool", g.wan.Close)
	g.keyGate = &portkey.Gate{Pool: g.members, IsServer: p.config.Server, WAN: g.wan}
	return nil
}

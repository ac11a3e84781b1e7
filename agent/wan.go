package agent

import "github.com/muster-sd/muster/agent/internal/wan"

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

package membership

import (
	"context"
	"net/netip"

	"github.com/muster-sd/muster/agent/gossip"
)

// TellSuccessor tells the other servers where the recovery that has replaced this cluster is. Each then judges it for itself.
func (c *Cluster) TellSuccessor(r gossip.Relative) {
	if err := c.pool.Broadcast(eventSuccessor, []byte(r.Address.String())); err != nil {
		c.logger.Warn("cannot notify the other servers of the recovery", "error", err)
	}
}

// queueSuccessor queues the address of [Cluster.TellSuccessor] on a server.
func (c *Cluster) queueSuccessor(payload []byte) {
	if at, err := netip.ParseAddrPort(string(payload)); err == nil && c.view != nil {
		select {
		case c.successor <- at:
		default: // one contact suffices
		}
	}
}

// WatchRelatives runs on a server until ctx is done, and contacts the recoveries that the other servers have met.
func (j *Joiner) WatchRelatives(ctx context.Context) error {
	members := j.Inspector.Members
	for {
		select {
		case <-ctx.Done():
			return nil
		case at := <-members.Cluster.successor:
			_, _ = members.Join(ctx, []string{at.String()}) // the refusal records the relative
		}
	}
}

package membership

import (
	"context"
	"net/netip"

	"github.com/muster-sd/muster/agent/gossip"
)

// TellSuccessor broadcasts the address of r, a server of a cluster that was recovered from this one
// and supersedes it. Each of this cluster's servers then contacts r, and decides for itself whether
// to stop.
func (c *Cluster) TellSuccessor(r gossip.Relative) {
	if err := c.pool.Broadcast(eventSuccessor, []byte(r.Address.String())); err != nil {
		c.logger.Warn("cannot notify the other servers of the recovery", "error", err)
	}
}

// queueSuccessor passes the address from a [Cluster.TellSuccessor] event to
// [Joiner.WatchRelatives]. Client agents ignore the event.
func (c *Cluster) queueSuccessor(payload []byte) {
	if at, err := netip.ParseAddrPort(string(payload)); err == nil && c.view != nil {
		select {
		case c.successor <- at:
		default: // an address is already queued, and one is enough
		}
	}
}

// WatchRelatives contacts each server that another server has reported with
// [Cluster.TellSuccessor]. It runs on a server until ctx is canceled.
func (j *Joiner) WatchRelatives(ctx context.Context) error {
	members := j.Inspector.Members
	for {
		select {
		case <-ctx.Done():
			return nil
		case at := <-members.Cluster.successor:
			// The join is rejected, but the pool records the other server as a [gossip.Relative].
			_, _ = members.Join(ctx, []string{at.String()})
		}
	}
}

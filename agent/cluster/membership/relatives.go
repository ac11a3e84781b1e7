package membership

import (
	"context"
	"net/netip"

	"github.com/muster-sd/muster/agent/gossip"
)

// AnnounceSuccessor broadcasts the address of r, a server of a cluster that was recovered from this one
// and supersedes it. Each of this cluster's servers then contacts r, and decides for itself whether
// to stop.
func (c *Cluster) AnnounceSuccessor(r gossip.ForeignServer) {
	if err := c.pool.Broadcast(eventSuccessor, []byte(r.Address.String())); err != nil {
		c.logger.Warn("cannot notify the other servers of the recovery", "error", err)
	}
}

// queueSuccessor handles a gossip event with the address of a server whose cluster was recovered
// from this one. It passes the address to [Joiner.WatchForeignServers]. Client agents ignore the event.
func (c *Cluster) queueSuccessor(payload []byte) {
	if at, err := netip.ParseAddrPort(string(payload)); err == nil && c.view != nil {
		select {
		case c.successor <- at:
		default: // an address is already queued, and one is enough
		}
	}
}

// WatchForeignServers contacts the servers of clusters that were recovered from this one, when another
// server reports them with [Cluster.AnnounceSuccessor]. It runs on a server until ctx is canceled.
func (j *Joiner) WatchForeignServers(ctx context.Context) error {
	members := j.Inspector.Members
	for {
		select {
		case <-ctx.Done():
			return nil
		case at := <-members.Cluster.successor:
			// This join is expected to be rejected, because the other server belongs to another
			// cluster. Its purpose is that the pool records that server as a [gossip.ForeignServer].
			_, _ = members.Join(ctx, []string{at.String()})
		}
	}
}

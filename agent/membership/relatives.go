package membership

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/incident"
)

// yieldAfter is how long a server keeps its client agents without a leader, while a successor of its cluster runs.
// It is much longer than an election.
const yieldAfter = 30 * time.Second

// WatchRelatives runs on a server, and reacts to other clusters that share its history. Those that run while this one
// has a leader become its rivals. Without a leader, the server gives way to a successor that is no rival: it leaves
// the gossip pools, because client agents and other datacenters stay with a cluster while it has a live server.
func (j *Joiner) WatchRelatives(ctx context.Context) error {
	members := j.Inspector.Members
	for since := time.Now(); backoff.Sleep(ctx, lookInterval); {
		relatives := members.Relatives()
		if _, known := j.Inspector.Node.Leader(); known {
			members.AddRivals(relatives)
			relatives = nil
		}
		switch i := slices.IndexFunc(relatives, func(r gossip.Relative) bool { return r.Successor }); {
		case i < 0:
			since = time.Now()
		case relatives[i].Seen.Sub(since) >= yieldAfter && j.isInUse():
			j.yield(ctx, relatives[i])
			return nil
		}
	}
	return nil
}

// isInUse reports whether client agents or other datacenters may send their requests to this server.
func (j *Joiner) isInUse() bool {
	client := func(m gossip.Member) bool { return m.Status == gossip.Alive && !m.IsServer() }
	return slices.ContainsFunc(j.Inspector.Members.Members(), client) || j.WAN != nil && len(j.WAN.Datacenters()) > 1
}

func (j *Joiner) yield(ctx context.Context, to gossip.Relative) {
	j.Logger.Error("this server has no leader, and its cluster was recovered on another server; leaving the gossip pools, so that clients follow the recovered cluster",
		"recovered_on", to.Name, "fix", "stop this server, and see docs/recovery.md#a-server-that-stands-apart", incident.DataReplaced.Attr())
	if err := j.Inspector.Members.Leave(ctx); err != nil {
		j.Logger.Warn("cannot announce that this agent is leaving", "error", err)
	}
	if j.WAN != nil {
		j.WAN.Leave(ctx)
	}
}

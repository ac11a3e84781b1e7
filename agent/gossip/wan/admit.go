package wan

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
)

// admit is the WAN pool's [gossip.MergeFunc]. It rejects a merge if the two pools have different
// clusters under the same datacenter name, and a server of each cluster responds. The servers of
// both pools count as one cluster if they have a server, a cluster ID or a LAN pool in common.
func (p *Pool) admit(pool *gossip.Pool, remote []gossip.Member) error {
	local := liveByDatacenter(pool.Members())
	for dc, theirs := range liveByDatacenter(remote) {
		ours := local[dc]
		if len(ours) == 0 || sameCluster(ours, theirs) || (dc == p.config.Datacenter && p.inLAN(theirs)) || p.returnsAfterRecovery(pool, theirs[0]) {
			continue
		}
		// Do not probe the local datacenter, which is evidently running. This server may be unable
		// to reach its own advertised address.
		one, ok := ours[0], dc == p.config.Datacenter
		if !ok {
			one, ok = responder(pool, ours)
		}
		if !ok {
			continue
		}
		if other, ok := responder(pool, theirs); ok {
			return errDuplicate(one, other)
		}
	}
	return nil
}

// returnsAfterRecovery reports whether a merge must be allowed despite a conflict over the
// datacenter of other, because one side is a cluster that was in the federation before and is now
// returning. There are two such cases:
//
//   - The cluster was created by a disaster recovery. Servers of the former cluster may have
//     entered the pool while it was down, and must not keep it out.
//   - This server has just restarted and awaits the cluster (see [claim.awaited]). A recovery
//     rehearsal that this server happened to meet first must not keep the cluster out.
func (p *Pool) returnsAfterRecovery(pool *gossip.Pool, other gossip.Member) bool {
	holders, self := p.view().holders, pool.Self()
	if dc := datacenter(other); dc != p.config.Datacenter {
		return cluster(other) == holders[dc].Cluster && (other.Tags[gossip.PredecessorTag] != "" || holders[dc].isAwaited())
	}
	return self.Succeeds(other) && len(holders) > 1
}

func errDuplicate(one, other gossip.Member) error {
	if cluster(one) == "" || cluster(other) == "" { // happens after all servers restart, until they elect a leader
		return fmt.Errorf("the servers %s and %s of datacenter %q cannot join over the WAN until they have met in its LAN pool or know their cluster",
			newServer(one).Name, newServer(other).Name, datacenter(one))
	}
	return fmt.Errorf("two clusters use the datacenter name %q: one has the server %s at %s, the other %s at %s. "+
		"Give one of them another datacenter name, or stop it. A new server of an existing datacenter must join its LAN pool first",
		datacenter(one), newServer(one).Name, one.AddrPort(), newServer(other).Name, other.AddrPort())
}

func liveByDatacenter(members []gossip.Member) map[string][]gossip.Member {
	out := map[string][]gossip.Member{}
	for _, m := range members {
		if alive(m) {
			out[datacenter(m)] = append(out[datacenter(m)], m)
		}
	}
	return out
}

// sameCluster reports whether two lists of servers have a server or a cluster ID in common.
func sameCluster(ours, theirs []gossip.Member) bool {
	return slices.ContainsFunc(ours, func(a gossip.Member) bool {
		return slices.ContainsFunc(theirs, func(b gossip.Member) bool {
			return a.Name == b.Name || (cluster(a) != "" && cluster(a) == cluster(b))
		})
	})
}

// inLAN reports whether one of the members is another server in this agent's LAN pool.
func (p *Pool) inLAN(members []gossip.Member) bool {
	return slices.ContainsFunc(p.localServers(), func(local gossip.Member) bool {
		return slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Name == local.Name })
	})
}

// responder probes up to maxWitnesses of the members concurrently, and returns the first one that
// responds.
func responder(pool *gossip.Pool, members []gossip.Member) (gossip.Member, bool) {
	members = members[:min(len(members), maxWitnesses)]
	results := make(chan *gossip.Member, len(members))
	for _, m := range members {
		go func() {
			if pool.Responds(&m) {
				results <- &m
			} else {
				results <- nil
			}
		}()
	}
	for range members {
		if m := <-results; m != nil {
			return *m, true
		}
	}
	return gossip.Member{}, false
}

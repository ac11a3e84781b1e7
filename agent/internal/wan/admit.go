package wan

import (
	"fmt"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
)

// admit refuses to merge two pools in which different clusters use one datacenter name, as long as
// both clusters respond.
func (p *Pool) admit(pool *gossip.Pool, remote []gossip.Member) error {
	local := liveByDatacenter(pool.Members())
	for dc, theirs := range liveByDatacenter(remote) {
		ours := local[dc]
		if len(ours) == 0 || sameCluster(ours, theirs) || (dc == p.config.Datacenter && p.inLAN(theirs)) || p.returnsAfterRecovery(pool, theirs[0]) {
			continue
		}
		// This server may be unable to reach its own advertised address.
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

// returnsAfterRecovery reports whether this server or the other is of a recovered cluster that has been in the federation.
// Former servers may have entered the pool while it was down, and must not keep it out. Nor must a rehearsal that a restarted
// server meets before the awaited cluster.
func (p *Pool) returnsAfterRecovery(pool *gossip.Pool, other gossip.Member) bool {
	holders, self := p.view().holders, pool.Self()
	if dc := datacenter(other); dc != p.config.Datacenter {
		return cluster(other) == holders[dc].Cluster && (other.Tags[gossip.PredecessorTag] != "" || holders[dc].isAwaited())
	}
	return self.Succeeds(other) && len(holders) > 1
}

func errDuplicate(one, other gossip.Member) error {
	if cluster(one) == "" || cluster(other) == "" { // as after all servers have restarted, until they elect a leader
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

// sameCluster reports whether two lists have a server or a cluster ID in common.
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

// responder returns the first of the members to answer a probe.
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

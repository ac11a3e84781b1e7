package wan

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
)

// admit refuses to merge two pools in which different clusters use one datacenter name, as long as
// both clusters respond.
func (p *Pool) admit(pool *gossip.Pool, remote []gossip.Member) error {
	local := liveByDatacenter(pool.Members())
	for dc, theirs := range liveByDatacenter(remote) {
		ours := local[dc]
		if len(ours) == 0 || sameCluster(ours, theirs) || dc == p.config.Datacenter && p.inLAN(theirs) {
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

func errDuplicate(one, other gossip.Member) error {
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
			return a.Name == b.Name || cluster(a) != "" && cluster(a) == cluster(b)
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

// settle prunes superseded members that are gone, and resolves competing claims to a datacenter.
func (p *Pool) settle(ctx context.Context) {
	v := p.view()
	var rivals []gossip.Member
	for _, m := range v.superseded {
		switch dc := datacenter(m); {
		case !alive(m):
			_ = p.remove(ctx, m, true) // fails only if the member or the pool is gone
		case dc != p.config.Datacenter && cluster(m) != "" && cluster(m) != v.holders[dc]:
			rivals = append(rivals, m)
		}
	}
	for dc, members := range liveByDatacenter(rivals) {
		if rival, ok := responder(p.gossip, members); ok {
			p.contest(ctx, v.servers[dc], rival)
		}
	}
}

// contest gives a datacenter name to the rival's cluster if none of the holder's servers responds.
// Failure detection would reach the same result, but can take over a minute.
func (p *Pool) contest(ctx context.Context, holder []Server, rival gossip.Member) {
	var members []gossip.Member
	for _, s := range holder {
		members = append(members, s.wire)
	}
	if m, ok := responder(p.gossip, members); ok {
		p.logger.Warn("ignoring a server of a second cluster", "member", rival.Name, "error", errDuplicate(m, rival))
		return
	}
	p.logger.Warn("a new cluster replaced an unresponsive datacenter", "datacenter", datacenter(rival), "cluster", cluster(rival))
	p.mu.Lock()
	holders := maps.Clone(p.current.holders)
	holders[datacenter(rival)] = cluster(rival)
	p.current = newView(p.gossip.Members(), p.gossip.Self(), holders)
	p.mu.Unlock()
	p.gossip.Notify()
	for _, m := range members {
		_ = p.remove(ctx, m, true)
	}
}

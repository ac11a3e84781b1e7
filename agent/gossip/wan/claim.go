package wan

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

// claimEvent is the kind of the gossip event that carries a claim.
const claimEvent = 1

// claim assigns a datacenter name to a cluster, which is then called the holder of the name.
// Requests for the datacenter go only to the holder.
type claim struct {
	Datacenter, Cluster string
	// Term increases each time another cluster takes over the datacenter name. It is zero if this
	// server has only guessed the holder, because it has seen several clusters under the name from
	// the start.
	Term uint64

	// awaited is the time until which the cluster keeps the name even without a live server. It is
	// set after a restart of this server, to give the cluster time to respond.
	awaited time.Time
}

func (c claim) isAwaited() bool { return time.Now().Before(c.awaited) }

func (c claim) beats(other claim) bool {
	return cmp.Or(cmp.Compare(c.Term, other.Term), cmp.Compare(c.Cluster, other.Cluster)) > 0
}

// excluded reports whether the cluster of m must not get its datacenter's name, because the current
// holder has superseded that cluster through a recovery. That applies even if the holder's servers
// have failed, as they may only be restarting. If no cluster holds the name yet, m is excluded if
// any cluster of its datacenter has superseded it.
func excluded(m gossip.Member, members []gossip.Member, holder string) bool {
	return cluster(m) != holder && slices.ContainsFunc(members, func(other gossip.Member) bool {
		return (holder == "" || cluster(other) == holder) && datacenter(other) == datacenter(m) && other.Succeeds(m)
	})
}

// chooseHolders assigns each datacenter name to one cluster. In order of precedence, it prefers a
// cluster that is not [excluded], one with a live server, the previous holder, and the cluster that
// has been known for the longest time.
func chooseHolders(members []gossip.Member, previous map[string]claim) map[string]claim {
	held := func(m gossip.Member) bool { return cluster(m) == previous[datacenter(m)].Cluster }
	present := func(m gossip.Member) bool {
		return alive(m) || (held(m) && previous[datacenter(m)].isAwaited())
	}
	barred := map[string]bool{} // caches the results of the function excluded, by cluster ID
	for _, m := range members {
		barred[cluster(m)] = excluded(m, members, previous[datacenter(m)].Cluster)
	}
	holders := map[string]claim{}
	for _, m := range slices.SortedFunc(slices.Values(members), func(a, b gossip.Member) int {
		return cmp.Or(trueFirst(!barred[cluster(a)], !barred[cluster(b)]), trueFirst(present(a), present(b)), trueFirst(held(a), held(b)), a.Since.Compare(b.Since))
	}) {
		dc := datacenter(m)
		chosen, ok := holders[dc]
		switch term := previous[dc].Term; {
		case cluster(m) == "":
		case !ok && held(m):
			holders[dc] = claim{Datacenter: dc, Cluster: cluster(m), Term: max(term, 1), awaited: previous[dc].awaited}
		case !ok:
			holders[dc] = claim{Datacenter: dc, Cluster: cluster(m), Term: term + 1}
		case cluster(m) != chosen.Cluster && term == 0:
			holders[dc] = claim{Datacenter: dc, Cluster: chosen.Cluster}
		}
	}
	return holders
}

// resolveConflicts removes the hidden members (see view.superseded) from the pool once they are no
// longer alive. If two live clusters use the same datacenter name, it also decides which of them
// keeps the name.
func (p *Pool) resolveConflicts(ctx context.Context) {
	v := p.view()
	p.saveKept(v)
	var rivals []gossip.Member
	for _, m := range v.superseded {
		switch dc := datacenter(m); {
		case !alive(m):
			_ = p.remove(ctx, m, true) // fails only if the member or the pool is gone
		case dc != p.config.Datacenter && cluster(m) != "" && cluster(m) != v.holders[dc].Cluster:
			rivals = append(rivals, m)
		}
	}
	for _, members := range liveByDatacenter(rivals) {
		if rival, ok := responder(p.gossip, members); ok {
			p.contest(ctx, v, rival)
		}
	}
}

// contest gives a datacenter name to the cluster of the server rival if none of the current
// holder's servers responds. Gossip's failure detection would reach the same result, but can take
// over a minute. contest broadcasts the outcome, so that all servers route to the same cluster.
func (p *Pool) contest(ctx context.Context, v *view, rival gossip.Member) {
	c := v.holders[datacenter(rival)]
	servers := p.liveServers(c)
	if m, ok := responder(p.gossip, servers); ok {
		p.logger.Warn("ignoring a server of a second cluster", "member", rival.Name, "error", errDuplicate(m, rival))
	} else if c.isAwaited() {
		return
	} else if !excluded(rival, p.gossip.Members(), c.Cluster) {
		c.Cluster, c.Term = cluster(rival), c.Term+1
		p.adopt(c)
		for _, m := range servers {
			_ = p.remove(ctx, m, true)
		}
	}
	if payload, err := json.Marshal(c); err == nil {
		_ = p.gossip.Broadcast(claimEvent, payload) // a lost broadcast is repeated while the conflict lasts
	}
}

// followClaims applies other servers' announcements of which cluster holds a datacenter name,
// provided that this server can reach that cluster too.
func (p *Pool) followClaims(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-p.claims:
			if c.Datacenter == p.config.Datacenter || !c.beats(p.view().holders[c.Datacenter]) {
				continue
			}
			if _, ok := responder(p.gossip, p.liveServers(c)); ok {
				p.adopt(c)
			}
		}
	}
}

// receive queues another server's announcement of which cluster holds a datacenter name, for
// followClaims.
func (p *Pool) receive(kind byte, _ uint64, payload []byte) {
	var c claim
	if kind == claimEvent && json.Unmarshal(payload, &c) == nil {
		select {
		case p.claims <- c:
		default:
		}
	}
}

func (p *Pool) liveServers(c claim) []gossip.Member {
	return slices.DeleteFunc(p.gossip.Members(), func(m gossip.Member) bool {
		return !alive(m) || datacenter(m) != c.Datacenter || cluster(m) != c.Cluster
	})
}

// adopt records which cluster holds a datacenter name, unless the known claim to that name takes
// precedence over c. The claim with the higher term wins, and at equal terms the one with the
// higher cluster ID.
func (p *Pool) adopt(c claim) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.current.holders[c.Datacenter]
	if !c.beats(old) {
		return
	}
	holders := maps.Clone(p.current.holders)
	holders[c.Datacenter] = c
	p.current = newView(p.gossip.Members(), p.gossip.Self(), holders)
	if c.Cluster != old.Cluster {
		p.logger.Warn("another cluster took over a datacenter name", "datacenter", c.Datacenter, "cluster", c.Cluster, "previous", old.Cluster)
		p.gossip.Notify()
	}
}

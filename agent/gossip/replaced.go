package gossip

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/incident"
)

// replacements finds the members that were started again as members of another cluster.
// memberlist goes on believing in the old incarnation, since the new one answers to its
// name. So this agent exchanges state with whoever is there, and only if that one says
// itself that it is of another cluster is the old incarnation over. Its methods need the
// table's mutex, which also guards its fields, but for those that say that they take it.
type replacements struct {
	*common
	exchanging map[netip.AddrPort]bool // who is asked: true until the answer is there
}

// replacedBy is the record of the incarnation whose place a candidate of another cluster
// has taken, or nil: the candidate has its name and its address.
func (p *replacements) replacedBy(c candidate) *record {
	r := p.table.records[c.name]
	if r == nil || r.name == p.self.name || !r.listedAlive || r.meta.incarnation == c.meta.incarnation || r.addrPort() != c.at || !p.self.foreign(c.meta.tags) {
		return nil
	}
	return r
}

// checkRumor looks whether a candidate has taken the place of a member. Who tells of it may be
// behind.
func (p *replacements) checkRumor(c candidate) {
	if r := p.replacedBy(c); r != nil {
		p.exchangeWith(r, 0)
	}
}

// handleProbeRequest looks whether an incarnation is over, because a member found it so and asks.
// Servers look by other means.
func (p *replacements) handleProbeRequest(m message) {
	if r := p.table.records.find(incarnationKey{m.name, m.incarnation}); r != nil && !p.self.server {
		p.exchangeWith(r, exchangeSpread)
	}
}

// exchangeWith exchanges state with whoever is at a member's address, within a while. By that a
// next incarnation of the member is let in, or turns out to belong to another cluster.
func (p *replacements) exchangeWith(r *record, within time.Duration) {
	at := r.addrPort()
	if _, asked := p.exchanging[at]; asked || len(p.exchanging) >= maxProbes || p.table.leaving || r.name == p.self.name || !r.listedAlive {
		return
	}
	p.exchanging[at] = true
	p.tasks.run(func() {
		if within > 0 {
			backoff.Sleep(p.tasks.ctx, rand.N(within))
		}
		if err := p.exchange(at); err != nil {
			p.logger.Debug("a different incarnation responded at a member's address", "member", r.name, "address", at, "error", err)
		}
		p.table.mu.Lock()
		p.exchanging[at] = false
		p.table.mu.Unlock()
		backoff.Sleep(p.tasks.ctx, p.timing.ProbeInterval) // before it is asked again
		p.table.mu.Lock()
		delete(p.exchanging, at)
		p.table.mu.Unlock()
	})
}

// findSuperseded takes over what an exchange of state says of members that were replaced.
// It takes the mutex.
func (p *replacements) findSuperseded(nodes []*memberlist.Node) {
	for _, n := range nodes {
		if n.State == memberlist.StateLeft || n.State == memberlist.StateDead {
			continue
		}
		c, err := candidateOf(n)
		if err != nil {
			continue
		}
		p.table.mu.Lock()
		if r := p.replacedBy(c); r != nil && p.exchanging[c.at] {
			p.markSuperseded(r, c)
		} else if r != nil {
			p.exchangeWith(r, 0)
		}
		p.table.mu.Unlock()
	}
}

// markSuperseded takes over that an incarnation is over, and has the others look.
func (p *replacements) markSuperseded(r *record, c candidate) {
	r.listedAlive, r.superseded = false, true
	r.reports, r.crashed = nil, false
	p.table.updateStatus(r, time.Now())
	p.logger.Warn("a member failed: it restarted in another cluster",
		"member", r.name, "address", r.addrPort(), "cluster", c.meta.tags[ClusterTag], "own_cluster", p.self.cluster(), incident.OtherCluster.Attr())
	m := p.table.newMessage(kindProbeRequest, r.key())
	if to := addresses(p.table.others()); len(to) <= maxDirect {
		p.tasks.run(func() { p.send(to, m) })
	}
}

// revive takes back that an incarnation is over, because that very incarnation was heard.
func (p *replacements) revive(key incarnationKey) {
	if r := p.table.records.find(key); r != nil && r.superseded {
		r.listedAlive, r.superseded = true, false
		p.table.updateStatus(r, time.Now())
	}
}

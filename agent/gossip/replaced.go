package gossip

import (
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
)

// replacements detects members that have restarted as members of another cluster. memberlist cannot
// detect that: the new process answers probes under the same name, so the old incarnation would
// stay alive forever.
//
// On a hint of such a restart, this agent exchanges state with the agent at the member's address.
// It marks the old incarnation as failed only if that agent itself reports another cluster.
//
// The table's mutex guards the fields. The caller of a method must hold that mutex, except for
// findSuperseded.
type replacements struct {
	*common
	// exchanging has the addresses that were contacted recently. The value is true while the state
	// exchange is in progress.
	exchanging map[netip.AddrPort]bool
}

// replacedBy returns the record of the live member that c appears to have replaced, or nil. That is
// the case if c has the member's name and address, but is another process and belongs to another
// cluster.
func (p *replacements) replacedBy(c candidate) *record {
	r := p.table.records[c.name]
	if r == nil || r.name == p.self.name || !r.listedAlive || r.meta.incarnation == c.meta.incarnation || r.addrPort() != c.at || !p.self.foreign(c.meta.tags) {
		return nil
	}
	return r
}

// checkRumor contacts a member's address if gossip says that the agent c, of another cluster, has
// replaced the member there. The gossip alone is not trusted, because it may be outdated.
func (p *replacements) checkRumor(c candidate) {
	if r := p.replacedBy(c); r != nil {
		p.exchangeWith(r, 0)
	}
}

// handleProbeRequest makes a client agent check a member that another member has found to be
// replaced. Servers ignore the request here, because their crash detector handles it.
func (p *replacements) handleProbeRequest(m message) {
	if r := p.table.records.find(incarnationKey{m.name, m.incarnation}); r != nil && !p.self.server {
		p.exchangeWith(r, exchangeSpread)
	}
}

// exchangeWith exchanges member lists with the agent at a member's address, after a random delay of
// up to within. If the member has restarted, the exchange either admits its new process, or shows
// that the process belongs to another cluster.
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
		backoff.Sleep(p.tasks.ctx, p.timing.ProbeInterval) // limits the rate of exchanges with this address
		p.table.mu.Lock()
		delete(p.exchanging, at)
		p.table.mu.Unlock()
	})
}

// findSuperseded looks in the member list of a state exchange for members that have restarted in
// another cluster. It marks such a member as failed if an exchange with the member's own address is
// in progress, and otherwise starts that exchange. It locks the table's mutex itself.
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

// markSuperseded marks r as failed, because its agent has restarted in another cluster as c. In a
// pool of up to maxDirect members, it also asks the other members to check r.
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

// revive makes a member alive again that markSuperseded has marked as failed. It is called after
// direct contact with the member's original process, which shows that the process was not replaced
// after all.
func (p *replacements) revive(key incarnationKey) {
	if r := p.table.records.find(key); r != nil && r.superseded {
		r.listedAlive, r.superseded = true, false
		p.table.updateStatus(r, time.Now())
	}
}

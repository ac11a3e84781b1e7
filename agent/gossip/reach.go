package gossip

import (
	"context"
	"net/netip"
	"time"
)

const (
	// reachPings is how many pings [Pool.Reach] sends to a member that does not respond.
	reachPings = 3
	// rejoinTime is how long a failed member counts as reachable if it responds. One that has not
	// rejoined by then cannot, so its checks no longer reach the catalog either.
	rejoinTime = time.Minute
)

// ReachTime is how long [Pool.Reach] takes at most.
func (p *Pool) ReachTime() time.Duration { return p.timing.ProbeTimeout / 2 }

// Crashed reports whether a member is known to be gone, as opposed to being silent: its port is
// closed, or another agent has taken its place.
func (p *Pool) Crashed(name string) bool {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	r := p.table.records[name]
	return r == nil || r.crashed || r.superseded || r.renamed
}

// Reach pings members concurrently, whatever others have said about them, and returns the names of
// those that respond.
func (p *Pool) Reach(ctx context.Context, names []string) (reached []string) {
	ctx, cancel := context.WithTimeout(ctx, p.ReachTime())
	defer cancel()
	pending := p.mayRespond(names)
	responses := make(chan string, len(pending)*reachPings)
	again := time.NewTicker(p.ReachTime() / (reachPings + 1))
	defer again.Stop()
	sendPings := func() {
		for name, c := range pending {
			p.tasks.run(func() {
				if p.ping(name, c.at) {
					responses <- name
				}
			})
		}
	}
	sendPings()
	for sent := 1; len(pending) > 0; {
		select {
		case name := <-responses:
			if _, ok := pending[name]; ok {
				delete(pending, name)
				reached = append(reached, name)
			}
		case <-again.C:
			if sent++; sent <= reachPings {
				sendPings()
			}
		case <-ctx.Done():
			return reached
		}
	}
	return reached
}

// Isolated reports whether the leader may consider this member failed: its own probes have recently failed, or half of
// the servers do not respond. It takes at most [Pool.ReachTime].
func (p *Pool) Isolated(ctx context.Context) bool {
	if p.list.Load().GetHealthScore() > 0 {
		return true
	}
	var alive []string
	servers := 0
	for _, m := range p.Servers() {
		if m.Status == Alive {
			alive = append(alive, m.Name)
		}
		if m.Status != Left {
			servers++
		}
	}
	return 2*len(p.Reach(ctx, alive)) <= servers
}

func (p *Pool) mayRespond(names []string) map[string]candidate {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	found := map[string]candidate{}
	for _, name := range names {
		if r := p.table.records[name]; r != nil && (r.status == Alive || (r.status == Failed && time.Since(r.since) < rejoinTime)) {
			found[name] = r.candidate()
		}
	}
	return found
}

// Listens reports whether a living member's gossip port accepts a connection within the probe timeout. Unlike a ping,
// that does not identify the member, so it does not count if another living member has the same address.
func (p *Pool) Listens(name string) bool {
	p.table.mu.Lock()
	var at netip.AddrPort
	if r := p.table.records[name]; r != nil && r.status == Alive {
		at = r.addrPort()
	}
	for _, r := range p.table.records {
		if r.name != name && r.status == Alive && r.addrPort() == at {
			at = netip.AddrPort{}
		}
	}
	p.table.mu.Unlock()
	if !at.IsValid() {
		return false
	}
	conn, err := p.transport.dial(at, p.timing.ProbeTimeout)
	return err == nil && conn.Close() == nil
}

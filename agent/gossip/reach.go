package gossip

import (
	"context"
	"net/netip"
	"time"
)

const (
	// reachPings is how many pings [Pool.Reach] sends to a member that does not respond.
	reachPings = 3
	// rejoinTime is how long after a member was marked as failed [Pool.Reach] still counts it as
	// reachable if it responds to a ping. A member that has not rejoined the pool within that time
	// is unable to rejoin, so its check results no longer reach the catalog either.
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

// Reach pings the named members concurrently, and returns the names of those that respond. It also
// pings members that gossip has marked as failed, if they failed within the last minute.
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

// Isolated reports whether this member is cut off so badly that the leader may consider it failed.
// That is the case if its own probes have recently failed, or if at least half of the servers do
// not respond. It takes at most [Pool.ReachTime].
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

// Listens reports whether a live member's gossip port accepts a TCP connection within the probe
// timeout. Unlike a ping, a connection does not identify the member, so Listens returns false if
// another live member has the same address.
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

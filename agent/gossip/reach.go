package gossip

import (
	"context"
	"net/netip"
	"time"
)

const (
	// reachPings is how many pings [Pool.Reach] sends to a member that does not respond.
	reachPings = 3
	// rejoinTime is how long a failed member that responds to pings may take to rejoin the pool. After
	// that time, the member is evidently unable to rejoin, so its check results no longer reach the
	// catalog either. [Pool.Reach] counts from the member's first response and not from its failure,
	// because no member can rejoin during an outage of the network.
	rejoinTime = time.Minute
)

// ReachTime is how long [Pool.Reach] waits for the most distant of the named members.
func (p *Pool) ReachTime(names ...string) time.Duration {
	return p.reachTime(p.mayRespond(names))
}

func (p *Pool) reachTime(members map[string]candidate) time.Duration {
	longest := p.timing.ProbeTimeout / 2
	for _, c := range members {
		longest = max(longest, p.timing.ProbeTimeout/4+p.pingTime(c.at)) // the last ping is sent after a quarter
	}
	return longest
}

// RoundTrip returns the last measured round-trip time to a member, or zero.
func (p *Pool) RoundTrip(m *Member) time.Duration { return p.roundTrip(m.AddrPort()) }

// IsFar reports whether a member is so far away that a ping can take seconds.
func (p *Pool) IsFar(m *Member) bool { return p.isFar(p.RoundTrip(m)) }

// Crashed reports whether a member is known to be gone, as opposed to being silent: its port is
// closed, or another agent has taken its place.
func (p *Pool) Crashed(name string) bool {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	r := p.table.records[name]
	return r == nil || r.crashed || r.superseded || r.renamed
}

// Reach pings the named members concurrently, and returns the names of those that respond. It also
// pings members that gossip has marked as failed; see rejoinTime. It returns once all members that are
// still silent have had their [Pool.ReachTime].
func (p *Pool) Reach(ctx context.Context, names []string) (reached []string) {
	pending := p.mayRespond(names)
	responses := make(chan string, len(pending)*reachPings)
	interval := p.ReachTime() / (reachPings + 1)
	again := time.NewTicker(interval)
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
	began := time.Now()
	sendPings()
	for sent := 1; len(pending) > 0; {
		select {
		case name := <-responses:
			if _, ok := pending[name]; ok {
				delete(pending, name)
				p.noteResponse(name)
				reached = append(reached, name)
			}
		case <-again.C:
			if sent++; sent <= reachPings {
				sendPings()
			} else if time.Since(began)+interval/2 >= p.reachTime(pending) {
				return reached
			}
		case <-ctx.Done():
			return reached
		}
	}
	return reached
}

// noteResponse records a member's response to [Pool.Reach].
func (p *Pool) noteResponse(name string) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if r := p.table.records[name]; r != nil && r.respondedAt.Before(r.since) {
		r.respondedAt = time.Now()
	}
}

// Isolated reports whether this member is cut off so badly that the leader may consider it failed.
// That is the case if its own probes have recently failed, or if at least half of the servers do
// not respond. It takes at most the servers' [Pool.ReachTime].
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
		r := p.table.records[name]
		if r == nil {
			continue
		}
		mayRejoin := r.respondedAt.Before(r.since) || time.Since(r.respondedAt) < rejoinTime
		if r.status == Alive || (r.status == Failed && mayRejoin) {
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

package gossip

import (
	"context"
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
	return r == nil || r.down || r.over || r.succeeded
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

func (p *Pool) mayRespond(names []string) map[string]candidate {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	found := map[string]candidate{}
	for _, name := range names {
		if r := p.table.records[name]; r != nil && (r.status == Alive || r.status == Failed && time.Since(r.since) < rejoinTime) {
			found[name] = r.candidate()
		}
	}
	return found
}

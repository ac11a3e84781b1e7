package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// searcher reconnects to members that are alive but out of contact, after a restart or a network
// partition.
type searcher struct {
	*common
	joiner   *joiner
	rejoiner *rejoiner
	replaced *replacements
	snapshot *snapshot

	foreign blocklist // addresses at which another cluster responded recently
	lastAck time.Time // guarded by the table's mutex
}

// run periodically searches for members with which this agent has lost contact, until ctx ends.
// Servers always search. A client agent searches only while it knows no live server, and then only
// at random, so that a server that returns need not exchange state with every client agent.
func (s *searcher) run(ctx context.Context) {
	least := s.timing.ReconnectInterval / searchesPerReconnect
	for backoff.Sleep(ctx, least+rand.N(least+1)) {
		if s.self.server || s.hasTurn() {
			if n := s.search(ctx); n > 0 {
				s.logger.Info("reconnected to failed members", "contacted", n)
			}
		}
	}
}

// hasTurn implements [Pool.ShouldSeekServer].
func (s *searcher) hasTurn() bool {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	return len(s.table.servers.alive(s.self.name)) == 0 && rand.Int64N(max(s.table.live.Load(), 1)) < smallPool
}

// search contacts a sample of the absent members, and returns how many it has joined.
func (s *searcher) search(ctx context.Context) int {
	servers, clients := s.absentees()
	n, err := s.contact(ctx, slices.Concat(sample(servers, searchServers), sample(clients, searchClients)))
	if err != nil {
		s.logger.Debug("cannot reach a failed member", "error", err)
	}
	return n
}

// contact pings all targets at once, and joins those that respond, one at a time. It returns the
// number of joins and the last error.
func (s *searcher) contact(ctx context.Context, targets []absentee) (joined int, err error) {
	type response struct {
		absentee
		fault PathFault
	}
	pings, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	responses := make(chan response, len(targets))
	for _, a := range targets {
		s.tasks.run(func() {
			fault, _ := s.pingTCP(pings, a.name, a.at)
			responses <- response{a, fault}
		})
	}
	joinedRole := map[bool]bool{} // a client agent joins one server and one client agent
	for range targets {
		select {
		case <-ctx.Done():
			return joined, ctx.Err()
		case <-s.tasks.ctx.Done():
			return joined, ErrClosed
		case r := <-responses:
			if r.fault != PathWorks {
				err = fmt.Errorf("cannot ping %s: %s", r.at, r.fault)
			} else if !joinedRole[r.server] && s.needs(r.absentee) {
				if err = s.join(ctx, r.at); err == nil {
					joined++
					joinedRole[r.server] = !s.self.server && r.name != ""
				}
			}
		}
	}
	return joined, err
}

// needs reports whether it is still useful to join the absent member a. An earlier join may already
// have found that member, or may have given this client agent a server.
func (s *searcher) needs(a absentee) bool {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	served := !s.self.server && len(s.table.servers.alive(s.self.name)) > 0
	return !served && !s.table.leaving && !s.table.records.anyoneAt(a.at) && !s.foreign.has(a.at)
}

func (s *searcher) join(ctx context.Context, at netip.AddrPort) error {
	_, err := s.joiner.joinAll(ctx, []netip.AddrPort{at})
	switch {
	case err == nil:
		s.rejoiner.planCatchUps()
	case IsRefusal(err):
		s.rejoiner.retryRefused()
	case s.self.server && strings.Contains(err.Error(), errForeign.Error()): // memberlist keeps only the text
		s.foreign.add(at, time.Now().Add(s.timing.ReconnectInterval))
	}
	return err
}

// acked records that r answered a probe. If this is the first ack after a long silence, it
// exchanges state with r and with a server. The other members have probably marked this agent as
// failed by then, even if this agent has not yet noticed that any server was unreachable. The
// caller must hold the table's mutex.
func (s *searcher) acked(r *record) {
	last := s.lastAck
	s.lastAck = time.Now().Round(0) // wall clock: the monotonic one stops during a suspend
	if last.IsZero() || s.lastAck.Sub(last) < silentProbes*s.timing.ProbeInterval {
		return
	}
	spread := s.timing.ReconnectInterval / searchesPerReconnect
	s.replaced.exchangeWith(r, spread)
	if servers := s.table.servers.alive(s.self.name); len(servers) > 0 && !r.isServer() {
		s.replaced.exchangeWith(servers[rand.IntN(len(servers))], spread)
	}
}

// ShouldSeekServer reports whether this agent knows no other live server, and should look for one
// now. In a large pool, it returns true for only a few random agents at a time. The other agents
// learn of the server through gossip.
func (p *Pool) ShouldSeekServer() bool { return p.searcher.hasTurn() }

// Rejoin is like [Pool.Join], but is cheap enough to call repeatedly. It skips the addresses of
// live members, and a client agent stops once it knows a live server. It joins nothing after
// [Pool.Leave].
func (p *Pool) Rejoin(ctx context.Context, addresses []string) (int, error) {
	found, lookupErr := p.joiner.expandAll(ctx, addresses)
	var targets []absentee
	for _, at := range found {
		targets = append(targets, absentee{at: at})
	}
	shuffle(targets)
	n, err := p.searcher.contact(ctx, targets[:min(len(targets), searchBatch)])
	return n, errors.Join(lookupErr, err)
}

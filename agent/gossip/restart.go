package gossip

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
)

// rejoin runs after a start, and searches for the members of the snapshot file until this agent
// knows another live member.
func (s *searcher) rejoin(ctx context.Context) {
	if !s.snapshot.restored {
		return
	}
	s.search(ctx)
	if s.self.server {
		s.tasks.run(func() { s.sweep(ctx) })
	}
	for s.alone() && ctx.Err() == nil {
		servers, clients := s.absentees()
		if len(servers)+len(clients) == 0 {
			return
		}
		n, err := s.joiner.joinAll(ctx, s.formerAddresses())
		if n > 0 {
			s.rejoiner.planCatchUps()
			break
		}
		if ok, _ := s.limit.allow("rejoin", time.Now()); ok && s.alone() && ctx.Err() == nil {
			s.logger.Warn("cannot rejoin the last known gossip members; will retry",
				"addresses", len(servers)+len(clients), "error", cmp.Or(err, incident.NoResponse.Mark(errors.New("no member responded"))), incident.Join.Attr())
		}
		backoff.Sleep(ctx, s.timing.ReconnectInterval)
	}
	if ctx.Err() == nil {
		s.logger.Info("rejoined the gossip pool", "members", s.table.live.Load()-1)
	}
}

func (s *searcher) alone() bool { return s.table.live.Load() <= 1 }

// formerAddresses returns a sample of the snapshot's addresses, to be joined whatever the name of
// the agent there. Agents that restart together may have swapped addresses. A client agent uses
// only the addresses of servers, because it would move to any cluster that it finds.
func (s *searcher) formerAddresses() (out []netip.AddrPort) {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	var servers, clients []absentee
	for _, m := range s.snapshot.known {
		switch {
		case s.table.leaving:
		case m.meta.tags["role"] == RoleServer:
			servers = append(servers, absentee{at: m.Address})
		case s.self.server && m.Status != Failed:
			clients = append(clients, absentee{at: m.Address})
		}
	}
	for _, a := range sample(append(servers, clients...), parallelJoins) {
		out = append(out, a.at)
	}
	return out
}

// sweep pings every member with which this agent has no contact once, in batches, until one
// responds. A restarted server needs this because no other member may know its new address.
func (s *searcher) sweep(ctx context.Context) {
	for batch := range slices.Chunk(slices.Concat(s.absentees()), searchBatch) {
		if !s.alone() || ctx.Err() != nil {
			return
		}
		_, _ = s.contact(ctx, batch) // the caller, rejoin, logs the failure
	}
}

// failMissingMembers marks the members of the snapshot file as failed if they are still unknown
// after ReconnectInterval. A client agent first waits until it has rejoined the pool. A server does
// not wait, because as leader it would delete the nodes of unknown members from the catalog.
func (s *searcher) failMissingMembers(ctx context.Context) {
	adopted := false
	for done := !s.snapshot.restored; !done; {
		done = !s.alone()
		if !backoff.Sleep(ctx, s.timing.ReconnectInterval) {
			return
		}
		s.table.mu.Lock()
		if !adopted && (done || s.self.server) {
			s.snapshot.addMissingAsFailed(time.Now())
			adopted = true
		}
		if done {
			s.snapshot.release()
		}
		s.table.mu.Unlock()
	}
}

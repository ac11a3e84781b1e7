package gossip

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// memberlist gossips a change of tags a few times, and never again. This file repairs the loss of
// that gossip for [UnsyncedTag], which changes just when an agent's link is unreliable.

// refreshUnsynced makes a server exchange state with one member in each probe interval, until ctx
// ends. It chooses among the members that have returned recently and still have [UnsyncedTag].
//
// The leader keeps the node of such a member failed. If the gossip about the removal of the tag is
// lost, the node's healthy instances would stay out of discovery until a periodic state exchange.
func (p *Pool) refreshUnsynced(ctx context.Context) {
	exchanges := newKeyedTasks(p.tasks, parallelJoins)
	for backoff.Sleep(ctx, p.timing.ProbeInterval) {
		members := p.recentlyReturnedUnsynced()
		if len(members) == 0 {
			continue
		}
		m := members[rand.IntN(len(members))]
		exchanges.run(incarnationKey{m.name, m.meta.incarnation}, func() {
			// Ping the member by name first. Otherwise the exchange of member lists could pull an
			// unrelated agent that has taken over the address into this pool.
			if !p.ping(m.name, m.at) {
				return
			}
			if err := p.exchange(m.at); err != nil {
				p.logger.Debug("cannot exchange state with an unsynced member", "member", m.name, "error", err)
			}
		})
	}
}

// recentlyReturnedUnsynced returns the other live members that have [UnsyncedTag], and that joined
// or returned between catchUpAfter and recheckFor ago. The lower bound gives gossip time to report
// a normal sync. The upper bound ends the traffic for an agent that can never sync.
func (p *Pool) recentlyReturnedUnsynced() []candidate {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	if p.table.leaving {
		return nil
	}
	var members []candidate
	for _, r := range p.table.records {
		if r.status != Alive || r.name == p.self.name || r.meta.tags[UnsyncedTag] == "" {
			continue
		}
		if age := time.Since(r.since); age >= catchUpAfter && age < recheckFor {
			members = append(members, r.candidate())
		}
	}
	return members
}

// cutDetector finds out whether this member changed [UnsyncedTag] while its network link was down.
type cutDetector struct {
	tagChanged atomic.Bool // set if the tag has changed since the last packet arrived
	lastPacket time.Time   // used only by the goroutine that reads packets
}

// packetArrived announces this member again if the packet ends a silence during which
// [UnsyncedTag] changed. The transport calls it for each accepted packet, from one goroutine.
//
// A change of tags raises the member's incarnation number in memberlist. The other members missed
// that number during the cut, so they suspect the previous one, and memberlist does not refute a
// suspicion of a previous number. Without a new announcement, the suspicion would expire, and a
// second short cut could then fail the node and end its sessions.
//
// The announcement waits for a packet instead of being repeated on a timer. Each announcement
// cancels the suspicions of the member, so a timer would keep alive a host that can only send.
//
// If only this agent's outgoing traffic is lost, it keeps receiving packets and notices no outage,
// so it can be marked as failed. That can happen without a change of tags too, because memberlist
// does not repeat a lost refutation.
func (p *Pool) packetArrived(at time.Time) {
	wasSilent := at.Sub(p.cuts.lastPacket) > p.timing.ProbeInterval
	p.cuts.lastPacket = at
	tagChanged := p.cuts.tagChanged.Swap(false)
	if wasSilent && tagChanged {
		p.tasks.run(p.announceAgain)
	}
}

// announceAgain gossips this member's current tags again. That raises its version counter in
// memberlist, which overrides all earlier suspicions that the member has failed.
func (p *Pool) announceAgain() {
	select {
	case p.lifecycleLock <- struct{}{}:
		defer func() { <-p.lifecycleLock }()
	case <-p.tasks.ctx.Done(): // Close holds p.lifecycleLock while it waits for this task
		return
	}
	p.table.mu.Lock()
	leaving := p.table.leaving
	p.table.mu.Unlock()
	if !leaving {
		_ = p.list.Load().UpdateNode(noWait) // the error says only that the gossip is still being sent
	}
}

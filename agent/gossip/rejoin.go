package gossip

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// rejoiner exchanges state with members again whenever this one and they may not know of
// each other: after a failure, or a change of address, name or cluster. The table's
// mutex guards the fields that change.
type rejoiner struct {
	*common
	joiner  *joiner
	foreign *foreignClusters
	former  *formerNames

	reassertUntil time.Time   // others hold a previous incarnation of this member
	reasserted    bool        // the last call of reassert visited a member
	catchUps      []time.Time // when to exchange state once more
	movingUntil   time.Time   // this member has left a cluster, and may come to another
	movedFrom     string      // the cluster that it has left
	seeks         uint64      // how often it began to look for those of its new cluster
}

// reconnect joins the address of one failed server, whatever the name of the agent there: the
// server may have been replaced. A client that knows no server any more
// also tries those that it once dropped as members of another cluster: it has moved
// there, or they have come here.
func (r *rejoiner) reconnect(ctx context.Context) {
	r.table.mu.Lock()
	var failed []netip.AddrPort
	for _, m := range r.table.servers {
		if m.status == Failed && !m.listedAlive {
			failed = append(failed, m.addrPort())
		}
	}
	if !r.self.server && len(r.table.servers.alive(r.self.name)) == 0 {
		for at := range r.foreign.droppedAddrs {
			failed = append(failed, at)
		}
	}
	// However large the pool, about smallPool client agents try each address per interval.
	skip := r.table.leaving || (!r.self.server && rand.IntN(r.table.living()) >= smallPool*len(failed))
	r.table.mu.Unlock()
	if len(failed) == 0 || skip {
		return
	}
	at := failed[rand.IntN(len(failed))]
	if err := r.visit(ctx, at); err != nil {
		r.logger.Debug("cannot reach a failed member", "address", at, "error", err)
	} else {
		r.logger.Info("reconnected to a failed member", "address", at)
	}
}

// visit exchanges state with a member, and takes over whether it lets this one in.
func (r *rejoiner) visit(ctx context.Context, at netip.AddrPort) error {
	err := r.joiner.joinOne(ctx, at)
	if IsRefusal(err) {
		r.retryRefused()
	} else if err != nil {
		return err
	}
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.joiner.setRefused(err)
	return err
}

// retryRefused plans another exchange, because the holder of this member's name or ID may go.
func (r *rejoiner) retryRefused() {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	if len(r.catchUps) == 0 {
		r.catchUpAt(time.Now().Add(r.timing.ReconnectInterval))
	}
}

// randomOther is the address of some member that answers. The table's mutex is held.
func (r *rejoiner) randomOther() (at netip.AddrPort, ok bool) {
	others := r.table.others()
	if len(others) == 0 || r.table.leaving {
		return netip.AddrPort{}, false
	}
	return others[rand.IntN(len(others))].addrPort(), true
}

// reassertSoon notes that others hold a previous incarnation of this member. The table's
// mutex is held.
func (r *rejoiner) reassertSoon() { r.reassertUntil = time.Now().Add(reassertLimit) }

// reassert joins again while others hold a previous incarnation of this member at
// another address or by another name.
func (r *rejoiner) reassert(ctx context.Context, now time.Time) {
	r.table.mu.Lock()
	var at netip.AddrPort
	needed := now.Before(r.reassertUntil)
	if needed {
		at, needed = r.randomOther()
	}
	r.reassertUntil = time.Time{} // set again if it is still so
	if !needed {
		r.former.forget()
	}
	if r.reasserted && !needed {
		r.visitServers()
	}
	r.reasserted = needed
	r.table.mu.Unlock()
	if !needed {
		return
	}
	r.former.announceLeaves()
	if err := r.visit(ctx, at); err != nil {
		r.logger.Debug("cannot announce this agent's new address to a member", "address", at, "error", err)
		r.table.mu.Lock()
		r.reassertUntil = now.Add(reassertLimit)
		r.table.mu.Unlock()
	}
}

// visitServers makes a server that has moved exchange state with the other servers of its datacenter. Gossip can miss
// the leader, which would not replicate to the new address until a periodic exchange. If a server still lists the old
// address, its response starts reassert again. The table's mutex is held.
func (r *rejoiner) visitServers() {
	if !r.self.server || r.self.wan || r.table.leaving {
		return
	}
	for _, s := range r.table.servers.alive(r.self.name) {
		at := s.addrPort()
		r.tasks.run(func() {
			if err := r.joiner.joinOne(r.tasks.ctx, at); err != nil {
				r.logger.Debug("cannot announce this agent's new address to a server", "address", at, "error", err)
			}
		})
	}
}

// planCatchUps has state exchanged again shortly after a join: where many join at once,
// gossip alone misses some.
func (r *rejoiner) planCatchUps() {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.catchUps = r.catchUps[:0]
	for i := range 3 {
		wait := (catchUpAfter << i) * time.Duration(min(1+len(r.table.records)/(4*smallPool), 8))
		r.catchUps = append(r.catchUps, time.Now().Add(wait+rand.N(wait)))
	}
}

// catchUpAt has state exchanged at a time, before all others that are planned. The table's
// mutex is held.
func (r *rejoiner) catchUpAt(t time.Time) { r.catchUps = slices.Insert(r.catchUps, 0, t) }

// catchUp exchanges state with some member if it is time to.
func (r *rejoiner) catchUp(ctx context.Context, now time.Time) {
	r.table.mu.Lock()
	var at netip.AddrPort
	due := len(r.catchUps) > 0 && !now.Before(r.catchUps[0])
	if due {
		at, due = r.randomOther()
	}
	if due {
		r.catchUps = r.catchUps[1:]
	}
	r.table.mu.Unlock()
	if !due {
		return
	}
	if err := r.visit(ctx, at); err != nil {
		r.logger.Debug("cannot exchange state with a member", "address", at, "error", err)
	}
}

// clusterChanged looks for the members of this one's new cluster, if it had another before: they may
// have dropped this one for the old tag. The table's mutex is held.
func (r *rejoiner) clusterChanged(before string) {
	now := time.Now()
	if before != "" {
		r.movingUntil, r.movedFrom = now.Add(movingLimit), before
	}
	r.seeks++
	if now.Before(r.movingUntil) && r.self.cluster() != r.movedFrom {
		number := r.seeks
		r.tasks.run(func() { r.seek(number) })
	}
}

// seek exchanges state with those who may belong to this member's new cluster, some
// times, until it changes again.
func (r *rejoiner) seek(number uint64) {
	wait := seekFirst
	backoff.Sleep(r.tasks.ctx, rand.N(1+seekFirst*time.Duration(r.table.live.Load()/smallPool))) // all client agents move together
	for range seekTries {
		backoff.Sleep(r.tasks.ctx, wait+rand.N(wait/4))
		wait *= 2
		r.table.mu.Lock()
		over := r.seeks != number || r.table.leaving || r.tasks.ctx.Err() != nil
		targets := r.seekTargets()
		r.table.mu.Unlock()
		if over {
			return
		}
		for _, at := range targets {
			ctx, cancel := context.WithTimeout(r.tasks.ctx, seekLimit)
			if err := r.joiner.joinOne(ctx, at); err != nil {
				r.logger.Debug("cannot exchange state with a member of the new cluster", "address", at, "error", err)
			}
			cancel()
		}
	}
}

// seekTargets are some addresses of servers and of members that were dropped. The table's
// mutex is held.
func (r *rejoiner) seekTargets() []netip.AddrPort {
	var out []netip.AddrPort
	for _, m := range r.table.records {
		if m.name != r.self.name && m.isServer() && m.status != Left {
			out = append(out, m.addrPort())
		}
	}
	for at := range r.foreign.droppedAddrs {
		out = append(out, at)
	}
	rand.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out[:min(len(out), seekEach)]
}

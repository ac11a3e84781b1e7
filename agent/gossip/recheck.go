package gossip

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// recheck exchanges state with recently failed members that respond to a ping, until ctx ends.
// A member that missed the news of its failure cannot refute it, and would otherwise stay critical
// in the catalog until a periodic exchange, which takes minutes in a large pool.
func (r *rejoiner) recheck(ctx context.Context) {
	for ctx.Err() == nil {
		var group sync.WaitGroup
		for _, c := range r.recentlyFailed() {
			group.Go(func() {
				if !r.ping(c.name, c.at) {
					return
				}
				if err := r.joiner.joinOne(ctx, c.at); err != nil {
					r.logger.Debug("cannot exchange state with a failed member", "member", c.name, "error", err)
				}
			})
		}
		group.Wait()
		backoff.Sleep(ctx, r.timing.ProbeInterval)
	}
}

// recentlyFailed returns a random sample of the members that memberlist has declared dead within
// the last recheckFor, so that the caller can ping them.
func (r *rejoiner) recentlyFailed() []candidate {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	if r.table.leaving {
		return nil
	}
	var failed []candidate
	for _, m := range r.table.records {
		if m.status == Failed && !m.listedAlive && !m.superseded && !m.renamed && time.Since(m.since) < recheckFor {
			failed = append(failed, m.candidate())
		}
	}
	rand.Shuffle(len(failed), func(i, j int) { failed[i], failed[j] = failed[j], failed[i] })
	return failed[:min(len(failed), recheckPings)]
}

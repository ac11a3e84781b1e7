package discovery

import (
	"context"
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// verdictReply is the response to a [health.HeldQuery]. Its index is zero after an error.
type verdictReply struct {
	verdicts   verdicts
	generation mvcc.Generation
	index      uint64
}

// verdictsOn asks the servers about held items. It releases the lock.
func (c *Cache) verdictsOn(ctx context.Context, o mvcc.ReadOptions, items []heldItem) (reply verdictReply) {
	distinct, q := map[health.HeldTarget]bool{}, new(health.HeldQuery)
	for _, i := range items {
		distinct[i.target] = true
	}
	for target := range distinct { // in random order, so that none waits forever beyond the limit
		if target.Node != "" && len(q.Targets) < health.MaxHeldTargets {
			q.Targets = append(q.Targets, target)
		}
	}
	if len(q.Targets) == 0 {
		return reply
	}
	ctx, cancel := context.WithTimeout(ctx, o.Wait+c.scaled(fallbackDelay))
	defer cancel()
	r := c.ask(ctx, c.from, o, q)
	list, _ := r.value.([]health.Verdict)
	if len(list) != len(q.Targets) || r.meta.Generation != c.state.generation {
		return reply
	}
	reply = verdictReply{verdicts{}, r.meta.Generation, r.meta.Index}
	for i, v := range list {
		if v != health.Unconfirmed {
			reply.verdicts[q.Targets[i]] = v
		}
	}
	return reply
}

// watchHolds releases the held instances of a token whose results do not show that they should be. It
// returns when there are none left.
func (c *Cache) watchHolds(o *owner, token string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { o.watching = false }()
	for index := uint64(0); c.ctx.Err() == nil; {
		items := c.expireHolds(o)
		if len(items) == 0 {
			return
		}
		reply := c.verdictsOn(c.ctx, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale, Index: index, Wait: c.scaled(verdictWait)}, items)
		for _, e := range o.decidedBy(reply.verdicts) {
			_ = c.updateFromLeader(c.ctx, e, reply) // the next round tries again
		}
		if !o.heldUntil.IsZero() {
			c.hideStopped(o, items)
		}
		pause := verdictPause
		if index = reply.index; index == 0 {
			pause = verdictWait
		}
		c.sleep(c.ctx, c.scaled(pause))
	}
}

// hideStopped hides the failed and deregistered instances from a token that the servers have lost. That token
// gets no verdicts, so the agent asks with its own. It releases the lock.
func (c *Cache) hideStopped(o *owner, items []heldItem) {
	if c.config.OwnTokens == nil {
		return
	}
	for _, token := range c.config.OwnTokens() {
		known := c.verdictsOn(c.ctx, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, items).verdicts
		for e := range o.entries {
			if e.hold != nil && e.hold.markDown(known) {
				c.publishHold(e)
			}
		}
	}
}

// decidedBy returns the entries from which verdicts release an instance.
func (o *owner) decidedBy(known verdicts) (entries []*entry) {
	for e := range o.entries {
		if e.hold != nil && slices.ContainsFunc(e.hold.items, func(i heldItem) bool { return releases(known[i.target], isLostQuery(e.value)) }) {
			entries = append(entries, e)
		}
	}
	return entries
}

// expireHolds releases the instances of a token whose time is over or whose nodes are gone, and returns the others.
func (c *Cache) expireHolds(o *owner) (items []heldItem) {
	gone := map[string]bool{}
	if c.config.GoneNodes != nil {
		c.mu.Unlock()
		for _, name := range c.config.GoneNodes() {
			gone[name] = true
		}
		c.mu.Lock()
	}
	for e := range o.entries {
		if h := e.hold; h != nil {
			c.release(e, func(i heldItem) bool { return i.isOver() || gone[i.target.Node] })
			items = append(items, h.items...)
		}
	}
	return items
}

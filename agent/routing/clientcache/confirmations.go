package clientcache

import (
	"context"
	"slices"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// confirmationReply is the response to a [health.HeldQuery], which asks the servers for the real
// state of held instances. Its index is zero if the query has failed.
type confirmationReply struct {
	confirmations confirmations
	generation    mvcc.Generation
	index         uint64
}

// confirm asks the servers whether each of the held items is really up or down. It releases c.mu
// during the request.
func (c *Cache) confirm(ctx context.Context, o mvcc.ReadOptions, items []heldItem) (reply confirmationReply) {
	distinct, q := map[health.HeldTarget]bool{}, new(health.HeldQuery)
	for _, i := range items {
		distinct[i.target] = true
	}
	// Map order is random, so if there are more targets than fit in one query, each of them gets
	// its turn eventually.
	for target := range distinct {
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
	list, _ := r.value.([]health.Confirmation)
	if len(list) != len(q.Targets) || r.meta.Generation != c.state.generation {
		return reply
	}
	reply = confirmationReply{confirmations{}, r.meta.Generation, r.meta.Index}
	for i, v := range list {
		if v != health.Unconfirmed {
			reply.confirmations[q.Targets[i]] = v
		}
	}
	return reply
}

// watchHolds decides when the cache stops adding lost instances to the results of one token. It
// covers the cases that those results do not reveal: the servers have confirmed an instance's
// state, the instance's node is gone, or its deadline has passed. It returns when the token has no
// such instances left.
func (c *Cache) watchHolds(o *owner, token string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { o.watching = false }()
	for index := uint64(0); c.ctx.Err() == nil; {
		items := c.expireHolds(o)
		if len(items) == 0 {
			return
		}
		reply := c.confirm(c.ctx, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale, Index: index, Wait: c.scaled(confirmationWait)}, items)
		for _, e := range o.decidedBy(reply.confirmations) {
			_ = c.updateFromLeader(c.ctx, e, reply) // on error, the next iteration tries again
		}
		if !o.heldUntil.IsZero() {
			c.hideStopped(o, items)
		}
		pause := confirmationPause
		if index = reply.index; index == 0 {
			pause = confirmationWait
		}
		c.sleep(c.ctx, c.scaled(pause))
	}
}

// hideStopped hides failed and deregistered instances from the held results of a token that the
// servers have lost. The servers deny all queries with that token, so the agent asks about the
// instances with its own tokens. It releases c.mu during those requests. The DNS token needs
// service:read and node:read for that query, and the agent token needs only service:read.
func (c *Cache) hideStopped(o *owner, items []heldItem) {
	for _, token := range c.ownTokens() {
		known := c.confirm(c.ctx, mvcc.ReadOptions{Token: token, Mode: mvcc.Stale}, items).confirmations
		for e := range o.entries {
			if e.hold != nil && e.hold.markDown(known) {
				c.publishHold(e)
			}
		}
	}
}

// decidedBy returns the token's cache entries that must be updated because of the given
// confirmations. Those are the entries to which the cache adds a lost instance whose real state is
// now known.
func (o *owner) decidedBy(known confirmations) (entries []*entry) {
	for e := range o.entries {
		if e.hold != nil && slices.ContainsFunc(e.hold.items, func(i heldItem) bool { return releases(known[i.target], isLostQuery(e.value)) }) {
			entries = append(entries, e)
		}
	}
	return entries
}

// expireHolds stops holding those instances of a token whose deadline has passed, or whose node has
// failed or left. It returns the instances that are still held.
func (c *Cache) expireHolds(o *owner) (items []heldItem) {
	gone := map[string]bool{}
	c.mu.Unlock()
	for _, name := range c.config.Members.GoneNames() {
		gone[name] = true
	}
	c.mu.Lock()
	for e := range o.entries {
		if h := e.hold; h != nil {
			c.release(e, func(i heldItem) bool { return i.isOver() || gone[i.target.Node] })
			items = append(items, h.items...)
		}
	}
	return items
}

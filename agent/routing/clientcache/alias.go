package clientcache

import (
	"context"
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// ReadAliasTarget reads the services or checks that an alias check mirrors. While the result may be
// wrong because the servers have lost data, it fails with the code [mvcc.Incomplete]. The alias
// check then keeps its status.
func (c *Cache) ReadAliasTarget(ctx context.Context, from Reader, o mvcc.ReadOptions, q any, target health.HeldTarget) (any, mvcc.Meta, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.ask(ctx, from, o, q)
	switch since := time.Since(c.lostAt); {
	case since >= holdLimit:
	case mvcc.CodeOf(r.err) == mvcc.Denied:
		if owner := c.owners[ownerKey{token: o.Token}]; owner == nil || relate(r.meta, owner.accepted) == lost {
			r.err = errUnknownToken
		}
	case r.err != nil, since >= c.syncTime() && !lacksInstances(r.value):
	case len(c.confirm(ctx, mvcc.ReadOptions{Token: o.Token}, []heldItem{{target: target}}).confirmations) > 0:
		// The servers have just confirmed that they know the real state of the alias check's
		// target. Read the target again, because the first result may be from before they knew it.
		r = c.ask(ctx, from, mvcc.ReadOptions{Token: o.Token}, q)
	case !slices.Contains(c.config.Members.GoneNames(), target.Node):
		r = outcome{err: errHeld}
	}
	return r.value, r.meta, r.err
}

func lacksInstances(value any) bool {
	detail, ok := value.(*catalog.NodeDetail)
	return ok && (detail == nil || len(detail.Services) == 0)
}

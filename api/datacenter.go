package api

import (
	"context"

	"github.com/muster-sd/muster/kv/mvcc"
)

// Remote provides the features for other datacenters that do not go through the [Store].
type Remote interface {
	// FireEvent broadcasts an event in another datacenter, which authorizes it.
	FireEvent(ctx context.Context, o mvcc.WriteOptions, e Event) (*Event, error)
	// Read serves stale reads from a cache that is refreshed in the background and outlasts an
	// outage of the datacenter.
	Reader
}

// isRemote reports whether the request names another datacenter.
func (c *call) isRemote() bool { return mvcc.IsRemote(c.datacenter(), c.h.Config.Datacenter) }

// targetDatacenter returns the name of the datacenter that serves the request.
func (c *call) targetDatacenter() string {
	if c.isRemote() {
		return c.datacenter()
	}
	return c.h.Config.Datacenter
}

// checkDatacenter fails unless the request's datacenter is the local one or is reachable.
func (c *call) checkDatacenter() error {
	if c.h.Remote == nil || !c.isRemote() {
		return mvcc.CheckDatacenter(c.datacenter(), c.h.Config.Datacenter)
	}
	_, err := c.h.Status.Leader(c.r.Context(), c.datacenter())
	return err
}

// localOnly rejects requests for another datacenter, whose local result would be misleading.
func localOnly(serve handler) handler {
	return func(c *call) (any, error) {
		if c.isRemote() {
			return nil, badRequest("This endpoint cannot be forwarded: send the request to an agent in datacenter %q", c.datacenter())
		}
		return serve(c)
	}
}

// nearAgent returns the node that near=_agent stands for. In another datacenter there is none,
// even if a node there has the same name.
func (c *call) nearAgent() string {
	if c.isRemote() {
		return ""
	}
	return c.h.Config.NodeName
}

// reader returns the source for a read with the given options.
func (c *call) reader(o mvcc.ReadOptions) Reader {
	switch {
	case c.route.caching == cacheNone || !c.h.Config.UseCache || !c.has("cached") || o.Past.Asked():
	case !c.isRemote():
		return fallbackReader{c.h.Store, c.control, &c.h.outage}
	case c.route.caching == cacheRefreshed && c.h.Remote != nil:
		return remoteCache{c}
	}
	return c.withFallback(c.h.Store, o)
}

// remoteCache serves ?cached for another datacenter.
type remoteCache struct{ c *call }

// Read returns the cached result, unless a blocking query must wait for a newer one.
func (r remoteCache) Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error) {
	now := o
	now.Mode, now.Index, now.Wait = mvcc.Stale, 0, 0
	cached, meta, err := r.c.h.Remote.Read(ctx, now, q)
	if err != nil || meta.Index > o.Index {
		return cached, meta, err
	}
	o.Mode = mvcc.Stale
	value, meta, err := r.c.h.Store.Read(ctx, o, q)
	if mvcc.CodeOf(err) != mvcc.Unreachable {
		return value, meta, err
	}
	r.c.pause(min(o.Wait, outageWait))
	return r.c.h.Remote.Read(ctx, now, q)
}

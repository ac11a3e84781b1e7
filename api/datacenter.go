package api

import (
	"context"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Remote provides the operations on other datacenters that do not go through the [Store].
type Remote interface {
	// FireEvent broadcasts a user event in another datacenter. That datacenter authorizes the
	// request.
	FireEvent(ctx context.Context, o mvcc.WriteOptions, e apitype.Event) (*apitype.Event, error)
	// Reader serves stale reads of another datacenter from a cache. The cache is refreshed in the
	// background, and keeps its results while that datacenter is unreachable.
	apitype.Reader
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
	if !c.isRemote() {
		return mvcc.CheckDatacenter(c.datacenter(), c.h.Config.Datacenter)
	}
	_, err := c.h.Status.Leader(c.r.Context(), c.datacenter())
	return err
}

// localOnly wraps a handler so that it rejects requests for another datacenter. The handler can
// only return a local result, which would mislead such a client.
func localOnly(serve handler) handler {
	return func(c *call) (any, error) {
		if c.isRemote() {
			return nil, badRequest("This endpoint cannot be forwarded: send the request to an agent in datacenter %q", c.datacenter())
		}
		return serve(c)
	}
}

// nearAgent returns the node name that near=_agent refers to, which is this agent's node. It
// returns "" for a request to another datacenter, because a node with the same name there is a
// different node.
func (c *call) nearAgent() string {
	if c.isRemote() {
		return ""
	}
	return c.h.Config.NodeName
}

// reader returns the Reader that serves this request. The choice depends on ?cached, on the target
// datacenter, and on whether the read may fall back to a stale result.
func (c *call) reader(o mvcc.ReadOptions) apitype.Reader {
	switch {
	case c.route.caching == cacheNone || !c.h.Config.UseCache || !c.has("cached") || o.AsOf.Asked():
	case !c.isRemote():
		return c.despiteRateLimit(fallbackReader{c.h.Store, c.control, &c.h.outage})
	case c.route.caching == cacheRefreshed:
		return remoteCache{c}
	}
	return c.withFallback(c.h.Store, o)
}

// remoteCache is the Reader for a request with ?cached to another datacenter.
type remoteCache struct{ c *call }

// Read returns the cached result, unless the request is a blocking query that already has that
// result. Such a query waits at the other datacenter. If that datacenter is unreachable, Read
// pauses for up to outageWait and then returns the cached result.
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

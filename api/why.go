package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// catalogWhy explains why discovery does or does not return each instance of a service.
func catalogWhy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingService)
	}
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	from := readerFunc(func(ctx context.Context, o mvcc.ReadOptions, _ any) (any, mvcc.Meta, error) {
		return c.h.Why.WhyService(ctx, o, c.rest)
	})
	reasons, meta, err := readDespiteOutage[*apitype.ServiceReasons](c, from, o, nil)
	if err != nil {
		return nil, err
	}
	c.addRefused(reasons)
	reasons.LocalOnly, err = c.readable(reasons.LocalOnly)
	if err != nil {
		return nil, err
	}
	reasons.Held, err = c.heldOf(c.rest)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	if len(reasons.Instances)+len(reasons.Held)+len(reasons.Removed)+len(reasons.LocalOnly) == 0 {
		hint := ""
		if reasons.History.Begins > 0 {
			hint = ": " + reasons.History.Text
		}
		for _, reason := range reasons.Bridges {
			hint += ". " + reason
		}
		// Give this hint to every token, so that the hint itself does not reveal whether ACLs hide
		// an instance.
		if c.h.Access != nil {
			hint += ". ACLs hide an instance unless the token has service:read on the service and node:read on its node"
		}
		return nil, refuse(http.StatusNotFound, "No instance of the service %q is known, and none was removed recently%s", c.rest, hint)
	}
	return reasons, nil
}

// readable removes the instances that the caller could not read in the catalog. They come from the
// agent's local state, so no server has filtered them.
func (c *call) readable(instances []*apitype.LocalOnlyInstance) ([]*apitype.LocalOnlyInstance, error) {
	if len(instances) == 0 {
		return nil, nil
	}
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(instances, func(in *apitype.LocalOnlyInstance) bool {
		return !reader.canRead(acl.Service, in.Service) || !reader.canRead(acl.Node, in.Node)
	}), nil
}

// agentWhy explains the state of one instance on this agent's node.
func agentWhy(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing service ID")
	}
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	reasons, meta, err := c.h.Why.WhyInstance(c.r.Context(), o, c.rest)
	if err != nil {
		return nil, err
	}
	if reasons.History != nil {
		c.setMeta(meta, true)
	}
	return reasons, nil
}

// agentWhyDNS explains how this agent's DNS server answers a query for the name in the request
// path.
func agentWhyDNS(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest("Missing DNS name")
	}
	o, err := c.nonBlockingOptions()
	if err != nil {
		return nil, err
	}
	reasons, meta, err := c.h.Why.WhyDNS(c.r.Context(), o, c.rest, c.value("type"))
	if err != nil {
		return nil, invalidAs400(err)
	}
	reasons.LocalOnly, err = c.readable(reasons.LocalOnly)
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	return reasons, nil
}

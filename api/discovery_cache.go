package api

import (
	"slices"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
)

// agentDiscoveryCache reports the agent's stale discovery results and its held instances (see
// [HeldInstance]). It works without a server.
func agentDiscoveryCache(c *call) (any, error) {
	status := c.h.Why.DiscoveryCache()
	held, err := c.readableHeld(status.Held)
	if err != nil {
		return nil, err
	}
	status.Held = append([]apitype.HeldInstance{}, held...)
	return status, nil
}

// heldOf returns each [HeldInstance] of a service that the caller may read.
func (c *call) heldOf(service string) ([]apitype.HeldInstance, error) {
	return c.heldWhere(func(i apitype.HeldInstance) bool { return catalog.SameName(i.Service, service) })
}

// heldWhere returns each [HeldInstance] that matches and that the caller may read. It returns
// nothing for a request to another datacenter or a point-in-time read.
func (c *call) heldWhere(matches func(apitype.HeldInstance) bool) ([]apitype.HeldInstance, error) {
	held := slices.DeleteFunc(c.h.Why.DiscoveryCache().Held, func(i apitype.HeldInstance) bool { return !matches(i) })
	if len(held) == 0 || c.isRemote() || c.has("at") {
		return nil, nil
	}
	return c.readableHeld(held)
}

// readableHeld removes the held instances and nodes that the caller may not read. That is necessary
// because the discovery cache contains the results of all tokens.
func (c *call) readableHeld(held []apitype.HeldInstance) ([]apitype.HeldInstance, error) {
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(held, func(i apitype.HeldInstance) bool {
		return !reader.canRead(acl.Node, i.Node) || (i.Service != "" && !reader.canRead(acl.Service, i.Service))
	}), nil
}

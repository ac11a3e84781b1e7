package api

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
)

// DiscoveryCache describes the discovery results that an agent serves although no server confirms
// them.
type DiscoveryCache struct {
	Held []HeldInstance
	// Stale is the number of cached results that are in use but cannot be refreshed. AgeSeconds is
	// the age of the oldest such result.
	Stale, AgeSeconds int
}

// HeldInstance is an instance that an agent keeps returning in discovery results although the
// catalog lacks it, because the servers have lost data. The agent can also hold a node, in which
// case Service, ServiceID and Port are empty.
type HeldInstance struct {
	Node, Service, ServiceID, Address string
	Port                              int
	// Until is the latest time at which the agent stops returning the instance.
	Until time.Time
}

// agentDiscoveryCache reports the agent's stale discovery results and its held instances (see
// [HeldInstance]). It works without a server.
func agentDiscoveryCache(c *call) (any, error) {
	status := c.h.discoveryCache()
	held, err := c.readableHeld(status.Held)
	if err != nil {
		return nil, err
	}
	status.Held = append([]HeldInstance{}, held...)
	return status, nil
}

func (h *Handler) discoveryCache() DiscoveryCache {
	if h.DiscoveryCache == nil {
		return DiscoveryCache{}
	}
	return h.DiscoveryCache()
}

// heldOf returns each [HeldInstance] of a service that the caller may read.
func (c *call) heldOf(service string) ([]HeldInstance, error) {
	return c.heldWhere(func(i HeldInstance) bool { return catalog.SameName(i.Service, service) })
}

// heldWhere returns each [HeldInstance] that matches and that the caller may read. It returns
// nothing for a request to another datacenter or a point-in-time read.
func (c *call) heldWhere(matches func(HeldInstance) bool) ([]HeldInstance, error) {
	held := slices.DeleteFunc(c.h.discoveryCache().Held, func(i HeldInstance) bool { return !matches(i) })
	if len(held) == 0 || c.isRemote() || c.has("at") {
		return nil, nil
	}
	return c.readableHeld(held)
}

// readableHeld removes the held instances and nodes that the caller may not read. That is necessary
// because the discovery cache contains the results of all tokens.
func (c *call) readableHeld(held []HeldInstance) ([]HeldInstance, error) {
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(held, func(i HeldInstance) bool {
		return !reader.canRead(acl.Node, i.Node) || (i.Service != "" && !reader.canRead(acl.Service, i.Service))
	}), nil
}

package api

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
)

// DiscoveryCache describes the answers of an agent that no server confirms.
type DiscoveryCache struct {
	Held []HeldInstance
	// Stale counts the results in use that cannot be refreshed. AgeSeconds is the age of the oldest.
	Stale, AgeSeconds int
}

// HeldInstance is an instance that an agent keeps in its answers because the servers have lost data.
// A held node has no Service, ServiceID or Port.
type HeldInstance struct {
	Node, Service, ServiceID, Address string
	Port                              int
	// Until is when the agent releases it at the latest.
	Until time.Time
}

// agentDiscoveryCache reports stale and held answers. It needs no server.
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

// heldOf returns the held instances of a service that the caller may read.
func (c *call) heldOf(service string) ([]HeldInstance, error) {
	return c.heldWhere(func(i HeldInstance) bool { return catalog.SameName(i.Service, service) })
}

// heldWhere returns the matching held instances and nodes that the caller may read.
func (c *call) heldWhere(matches func(HeldInstance) bool) ([]HeldInstance, error) {
	held := slices.DeleteFunc(c.h.discoveryCache().Held, func(i HeldInstance) bool { return !matches(i) })
	if len(held) == 0 || c.isRemote() || c.has("at") {
		return nil, nil
	}
	return c.readableHeld(held)
}

// readableHeld applies the caller's ACLs. The cache holds the results of all tokens.
func (c *call) readableHeld(held []HeldInstance) ([]HeldInstance, error) {
	reader, err := c.viewer()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(held, func(i HeldInstance) bool {
		return !reader.canRead(acl.Node, i.Node) || (i.Service != "" && !reader.canRead(acl.Service, i.Service))
	}), nil
}

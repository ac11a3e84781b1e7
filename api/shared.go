package api

import (
	"context"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	sharedtable "github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// sharedLocal is a [Local] that can include a shared node.
type sharedLocal interface {
	// CatchUp waits until the reads of Local reflect every acknowledged change.
	CatchUp(ctx context.Context) error
	// Changed replaces the channel that WatchService omits for a shared instance. ctx releases it.
	Changed(ctx context.Context, s *catalog.Service) <-chan struct{}
	// RemoveOwnService is like RemoveService, but ignores the shared node.
	RemoveOwnService(ctx context.Context, o mvcc.WriteOptions, id string, authorize func(service string) error) error
	// PlaceSession puts a new session on the shared node if it depends on a check there.
	PlaceSession(ctx context.Context, s *session.Session) error
	// SharedNode returns the name of the shared node, or "" if there is none or it is not in the catalog.
	SharedNode(ctx context.Context) (string, error)
}

// registryRead says which of the agent's registrations a route reads.
type registryRead uint8

const (
	readsAll registryRead = iota + 1
	readsByID
	readsByName
)

// catchUp lets a request read what was registered at any member of a shared node. It precedes authorization, which
// depends on the instance. The member's own instances remain readable without a leader.
func catchUp(c *call) error {
	if c.route.registry == 0 || c.h.shared == nil || c.has("stale") {
		return nil
	}
	var found []health.Entry
	switch c.route.registry {
	case readsByID:
		found = localInstances(c.h.Local, c.rest, "")
	case readsByName:
		found = localInstances(c.h.Local, "", c.rest)
	}
	if len(found) > 0 && !slices.ContainsFunc(found, func(e health.Entry) bool { return e.Service.Node != c.h.Config.NodeName }) {
		return nil
	}
	return c.h.shared.CatchUp(c.r.Context())
}

// sharedNode is a shared node as clients read it.
type sharedNode struct {
	Name      string
	Members   []string
	Instances int
}

func listSharedNodes(c *call) (any, error) {
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	nodes, meta, err := read[[]*sharedtable.Node](c, o, &sharedtable.List{})
	if err != nil {
		return nil, err
	}
	c.setMeta(meta, true)
	out := make([]sharedNode, len(nodes))
	for i, n := range nodes {
		out[i] = sharedNode{n.Name, n.MemberNames(), n.Instances}
	}
	return out, nil
}

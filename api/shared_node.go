package api

import (
	"context"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	sharedtable "github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// SharedLocal extends [Local] to the instances of a shared node. A shared node is a
// catalog node that several servers, its members, run together for applications that have no local
// agent.
type SharedLocal interface {
	// CatchUp waits until the read methods of Local reflect every change that has been acknowledged
	// to a client.
	CatchUp(ctx context.Context) error
	// Changed returns a channel that is closed when an instance on the shared node changes.
	// WatchService returns no channel for such an instance. Canceling ctx ends the watch.
	Changed(ctx context.Context, s *catalog.Service) <-chan struct{}
	// RemoveOwnService is like RemoveService, but ignores the shared node.
	RemoveOwnService(ctx context.Context, o mvcc.WriteOptions, id string, authorize func(service string) error) error
	// PlaceSession assigns a new session to the shared node if the session depends on one of that
	// node's checks.
	PlaceSession(ctx context.Context, s *session.Session) error
	// SharedNode returns the name of the shared node, or "" if there is none or it is not in the catalog.
	SharedNode(ctx context.Context) (string, error)
}

// registryRead says which of the agent's registered instances a route reads: all of them, one by
// its ID, or those with a service name. The zero value means none.
type registryRead uint8

const (
	readsAll registryRead = iota + 1
	readsByID
	readsByName
)

// catchUp waits until this agent knows every registration that any member of its shared node has
// acknowledged. It must run before authorization, because the required permission depends on the
// instance.
//
// It does not wait if the request has ?stale, or reads only instances on this server's own node.
// Those instances therefore remain readable without a leader.
func catchUp(c *call) error {
	if c.route.registry == 0 || c.h.Shared == nil || c.has("stale") {
		return nil
	}
	var found []health.Entry
	switch c.route.registry {
	case readsByID:
		found = c.h.Local.Instances(c.rest, "")
	case readsByName:
		found = c.h.Local.Instances("", c.rest)
	}
	if len(found) > 0 && !slices.ContainsFunc(found, func(e health.Entry) bool { return e.Service.Node != c.h.Config.NodeName }) {
		return nil
	}
	return c.h.Shared.CatchUp(c.r.Context())
}

// sharedNode is the JSON form of a shared node (see [SharedLocal]).
type sharedNode struct {
	Name      string
	Members   []string
	Instances int
}

func listSharedNodes(c *call) (any, error) {
	nodes, _, err := readAndSetMeta[[]*sharedtable.Node](c, &sharedtable.List{}, true)
	if err != nil {
		return nil, err
	}
	out := make([]sharedNode, len(nodes))
	for i, n := range nodes {
		out[i] = sharedNode{n.Name, n.MemberNames(), n.Instances}
	}
	return out, nil
}

package sharednode

import (
	"context"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// The reads look at the server's own node first. An instance that moves in between is then seen twice, not never.

// CatchUp waits until the reads reflect every acknowledged change of the shared node.
func (m *Member) CatchUp(ctx context.Context) error {
	node, err := m.node(ctx)
	if node != "" {
		_, _, err = m.cfg.Replica.View(ctx, mvcc.ReadOptions{})
	}
	return err
}

// Services returns the instances of both nodes, ordered by ID.
func (m *Member) Services() []*catalog.Service {
	own := m.cfg.Own.Services()
	v, node := m.view(), m.cfg.Node()
	if !v.Shared.Has(node) {
		return own
	}
	detail, _ := v.Catalog.NodeServices(&catalog.NodeServices{Node: node}, nil)
	return merge(detail.Services, own, func(s *catalog.Service) string { return s.ID })
}

// Checks returns the checks of both nodes, ordered by ID.
func (m *Member) Checks() []*health.Check {
	own := m.cfg.Own.Checks()
	v, node := m.view(), m.cfg.Node()
	if !v.Shared.Has(node) {
		return own
	}
	checks, _ := v.Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	return merge(checks, own, func(c *health.Check) string { return c.ID })
}

// merge joins two lists that are ordered by ID. The first takes precedence.
func merge[T any](first, second []T, id func(T) string) []T {
	all := append(first, second...)
	slices.SortStableFunc(all, func(a, b T) int { return strings.Compare(id(a), id(b)) })
	return slices.CompactFunc(all, func(a, b T) bool { return id(a) == id(b) })
}

// Check returns a check, or nil.
func (m *Member) Check(id string) *health.Check {
	own := m.cfg.Own.Check(id)
	if c := m.view().SharedCheck(m.cfg.Node(), id); c != nil {
		return c
	}
	return own
}

// SharedInstance returns an instance of the shared node, or nil. m is nil on a client agent.
func (m *Member) SharedInstance(id string) *catalog.Service {
	if m == nil {
		return nil
	}
	return m.view().SharedInstance(m.cfg.Node(), id)
}

// WatchService returns an instance, or nil. The channel is nil for a shared instance; see [Member.Changed].
func (m *Member) WatchService(id string) (*catalog.Service, <-chan struct{}) {
	own, changed := m.cfg.Own.WatchService(id)
	if s := m.SharedInstance(id); s != nil {
		return s, nil
	}
	return own, changed
}

// Changed returns a channel that is closed when a shared instance may have changed, or ctx is done.
func (m *Member) Changed(ctx context.Context, s *catalog.Service) <-chan struct{} {
	changed := make(chan struct{})
	go func() {
		defer close(changed)
		var w mvcc.Watch
		defer w.Reset()
		v := m.view()
		if w.Add(v.Gone()); v.Catalog.WatchInstance(s.Node, s.ID, &w) == s {
			w.Wait(ctx, nil)
		}
	}()
	return changed
}

// AwaitChecks waits for the first results of the server's own checks; see [local.Registry.AwaitChecks].
// Those of the shared node are in the catalog.
func (m *Member) AwaitChecks(ctx context.Context, id, name string) {
	m.cfg.Own.AwaitChecks(ctx, id, name)
}

// Instances returns the instances with an ID, or else with a service name, and the checks that decide their health.
// They are ordered by ID.
func (m *Member) Instances(id, name string) []health.Entry {
	own := m.cfg.Own.Instances(id, name)
	v, node := m.view(), m.cfg.Node()
	if !v.Shared.Has(node) {
		return own
	}
	found := []*catalog.Service{v.Catalog.Instance(node, id)}
	if id == "" {
		found = v.Catalog.ServicesOn(name, node)
	}
	var entries []health.Entry
	for _, s := range found {
		if s != nil && (id != "" || s.Name == name) {
			entries = append(entries, v.Health.Entry(v.Catalog, s))
		}
	}
	return merge(entries, own, func(e health.Entry) string { return e.Service.ID })
}

// SharedNode returns the name of the shared node, or "" if there is none or it is not in the catalog.
func (m *Member) SharedNode(ctx context.Context) (string, error) {
	name := m.cfg.Node()
	if err := m.CatchUp(ctx); err != nil || !m.view().Shared.Has(name) {
		return "", err
	}
	return name, nil
}

// PlaceSession puts a new session on the shared node if it depends on a check there.
func (m *Member) PlaceSession(ctx context.Context, s *session.Session) error {
	isGossip := func(id string) bool { return id == health.SerfHealth }
	linked := slices.DeleteFunc(slices.Collect(s.Linked()), isGossip)
	if len(linked) == 0 {
		return nil
	}
	if err := m.CatchUp(ctx); err != nil {
		return err
	}
	v := m.view()
	n := v.Shared.Node(m.cfg.Node(), nil)
	if n == nil || !slices.ContainsFunc(linked, func(id string) bool { return v.Health.Check(n.Name, id) != nil }) {
		return nil
	}
	// Clients take the node's name from /v1/agent/self, which any member may have answered.
	named := func(member shared.Member) bool { return catalog.SameName(member.Name, s.Node) }
	if catalog.SameName(n.Name, s.Node) || named(m.cfg.Self) || slices.ContainsFunc(n.Members, named) {
		s.Node, s.NodeChecks, s.Checks = n.Name, slices.DeleteFunc(s.NodeChecks, isGossip), slices.DeleteFunc(s.Checks, isGossip)
	}
	return nil
}

package sharednode

import (
	"context"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// The methods in this file read the server's own node first, and then the shared node. An instance
// that moves to the shared node between the two reads is therefore found twice, instead of being
// missed.

// CatchUp waits until this server has applied every acknowledged change to the shared node, so that
// later reads reflect those changes.
func (m *Member) CatchUp(ctx context.Context) error {
	if m.cfg.Settings.SharedNode() == "" {
		return nil
	}
	_, _, err := m.cfg.Replica.View(ctx, mvcc.ReadOptions{})
	return err
}

// Services returns the instances of the server's own node and of the shared node, ordered by ID.
func (m *Member) Services() []*catalog.Service {
	own := m.cfg.Own.Services()
	v, node := m.view(), m.cfg.Settings.SharedNode()
	if !v.Shared.Has(node) {
		return own
	}
	detail, _ := v.Catalog.NodeServices(&catalog.NodeServices{Node: node}, nil)
	return merge(detail.Services, own, func(s *catalog.Service) string { return s.ID })
}

// Checks returns the checks of the server's own node and of the shared node, ordered by ID.
func (m *Member) Checks() []*health.Check {
	own := m.cfg.Own.Checks()
	v, node := m.view(), m.cfg.Settings.SharedNode()
	if !v.Shared.Has(node) {
		return own
	}
	checks, _ := v.Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	return merge(checks, own, func(c *health.Check) string { return c.ID })
}

// merge combines two lists into one that is ordered by ID. If both lists have an ID, it keeps the
// element from the first list.
func merge[T any](first, second []T, id func(T) string) []T {
	all := append(first, second...)
	slices.SortStableFunc(all, func(a, b T) int { return strings.Compare(id(a), id(b)) })
	return slices.CompactFunc(all, func(a, b T) bool { return id(a) == id(b) })
}

// Check returns the check with the given ID from the shared node, or else from the server's own
// node. It returns nil if neither has it.
func (m *Member) Check(id string) *health.Check {
	own := m.cfg.Own.Check(id)
	if c := m.view().SharedCheck(m.cfg.Settings.SharedNode(), id); c != nil {
		return c
	}
	return own
}

// SharedInstance returns the instance with the given ID on the shared node, or nil. It may be
// called on a nil Member, as on a client agent.
func (m *Member) SharedInstance(id string) *catalog.Service {
	if m == nil {
		return nil
	}
	return m.view().SharedInstance(m.cfg.Settings.SharedNode(), id)
}

// WatchService returns the instance with the given ID, or nil, and a channel that signals a change
// to it. For an instance on the shared node, the channel is nil; use [Member.Changed] instead.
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

// AwaitChecks waits for the first results of the checks on the server's own node; see
// [local.Registry.AwaitChecks]. It does not wait for shared checks, whose results are stored in the
// catalog.
func (m *Member) AwaitChecks(ctx context.Context, id, name string) {
	m.cfg.Own.AwaitChecks(ctx, id, name)
}

// Instances returns the instance with the given ID or, if id is empty, all instances of the named
// service. It searches the server's own node and the shared node. Each entry includes the checks
// that decide its health, and the entries are ordered by ID.
func (m *Member) Instances(id, name string) []health.Entry {
	own := m.cfg.Own.Instances(id, name)
	v, node := m.view(), m.cfg.Settings.SharedNode()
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
	name := m.cfg.Settings.SharedNode()
	if err := m.CatchUp(ctx); err != nil || !m.view().Shared.Has(name) {
		return "", err
	}
	return name, nil
}

// PlaceSession changes the node of a new session to the shared node if the session depends on a
// check there. It then also removes serfHealth from the session's checks, because a shared node has
// no such check.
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
	n := v.Shared.Node(m.cfg.Settings.SharedNode(), nil)
	if n == nil || !slices.ContainsFunc(linked, func(id string) bool { return v.Health.Check(n.Name, id) != nil }) {
		return nil
	}
	// Accept the name of any member as the session's node. Clients get the name from
	// /v1/agent/self, and behind a load balancer any member may have answered that request.
	named := func(member shared.Member) bool { return catalog.SameName(member.Name, s.Node) }
	if catalog.SameName(n.Name, s.Node) || named(m.cfg.Self) || slices.ContainsFunc(n.Members, named) {
		s.Node, s.NodeChecks, s.Checks = n.Name, slices.DeleteFunc(s.NodeChecks, isGossip), slices.DeleteFunc(s.Checks, isGossip)
	}
	return nil
}

package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// reconcileMembers brings the catalog in line with the members at once, after
// each change of them, and now and then in case something slipped by.
func (d *Deps) reconcileMembers(ctx context.Context) {
	d.onChange(ctx, "cannot reconcile the catalog with the gossip members", func() (time.Duration, error) {
		unconfirmed, err := d.reconcile(ctx)
		if unconfirmed > 0 {
			return confirmInterval, err
		}
		return ReconcileInterval, err
	})
}

// onChange takes a step at once, after each change of the members, after a restore, and when the time
// that the step returns has passed. It logs a failed step as trouble, and retries it soon.
func (d *Deps) onChange(ctx context.Context, trouble string, step func() (again time.Duration, err error)) {
	changed, cancel := d.Pool.Subscribe()
	defer cancel()
	for {
		replaced := d.View().Gone()
		wait, err := step()
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			d.Logger.Warn(trouble, "error", err)
			wait = min(wait, retryInterval)
		}
		timer := time.NewTimer(wait)
		// A large pool changes constantly, and a step visits every member.
		select {
		case <-ctx.Done():
		case <-time.After(time.Duration(len(d.Pool.Members())/reconcileChunk) * pausePerChunk):
		}
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-changed:
			timer.Stop()
		case <-replaced:
			timer.Stop()
		case <-timer.C:
		}
	}
}

// reconcile goes through all members, and then through the nodes that were
// members once. One that cannot be written does not keep the others waiting.
//
// A member that lives, is not new and has no liveness was taken for gone, or somebody
// removed its node. What was registered with it went along, and its agent may not know: if
// only its own packets were lost, it heard the others all the time. So it is told.
//
// It returns the number of members whose failure or return is not confirmed yet.
func (d *Deps) reconcile(ctx context.Context) (unconfirmed int, err error) {
	defer d.measure("leader.reconcile", time.Now())
	errs := []error{d.initAutopilotConfig(ctx), d.recordProtocol(ctx)}
	members := map[string]bool{strings.ToLower(d.Self().Name): true}
	living := map[string]bool{}
	all := d.Pool.Members()
	for _, m := range all {
		living[strings.ToLower(m.Name)] = living[strings.ToLower(m.Name)] || m.Status == gossip.Alive
	}
	first, empty := len(d.seen) == 0, !d.hasLiveness(d.Self().Name)
	updates := make([]memberUpdate, 0, len(all))
	var suspects, returning []gossip.Member
	for _, m := range all {
		name := strings.ToLower(m.Name)
		isNew := empty || (!first && !d.seen[name])
		members[name], d.seen[name] = true, true
		d.meet(m.ID)
		if m.Status != gossip.Alive && living[name] {
			continue // it lives on, in other capital letters
		}
		if d.View().Shared.Has(m.Name) {
			continue // the node does not belong to this agent
		}
		if d.isSuspect(&m) {
			suspects = append(suspects, m)
			continue
		}
		if d.isReturning(&m) && !d.awaitsSync(&m) {
			returning = append(returning, m)
			continue
		}
		known := m.Status != gossip.Alive || isNew || d.hasLiveness(m.Name)
		updates = append(updates, memberUpdate{member: m, known: known})
	}
	d.applyUpdates(ctx, updates)
	var forgotten []string
	for _, u := range updates {
		if u.err == nil && !u.known {
			forgotten = append(forgotten, u.member.Name)
		}
		errs = append(errs, u.err)
	}
	if len(forgotten) > 0 && d.TellForgotten != nil {
		errs = append(errs, d.TellForgotten(forgotten))
	}
	errs = append(errs, d.removeOrphans(ctx, members))
	back := make(chan []memberUpdate, 1)
	go func() { back <- d.readmit(ctx, returning) }()
	confirmed := d.confirm(ctx, suspects, all)
	d.applyUpdates(ctx, confirmed)
	confirmed = append(confirmed, <-back...)
	for _, u := range confirmed {
		errs = append(errs, u.err)
	}
	return len(suspects) + len(returning) - len(confirmed), errors.Join(errs...)
}

// memberUpdate is the reconciliation of one member.
type memberUpdate struct {
	member gossip.Member
	known  bool // false if the catalog has lost its node
	err    error
}

// applyUpdates reconciles chunks of members concurrently, and records each error.
func (d *Deps) applyUpdates(ctx context.Context, updates []memberUpdate) {
	var group sync.WaitGroup
	for chunk := range slices.Chunk(updates, reconcileChunk) {
		group.Go(func() {
			for i := range chunk {
				chunk[i].err = d.reconcileMember(ctx, &chunk[i].member)
			}
		})
	}
	group.Wait()
}

// meet notes the ID of a member, or of one that was.
func (d *Deps) meet(id string) {
	if d.Autopilot != nil {
		d.Autopilot.Meet(id)
	}
}

func (d *Deps) reconcileMember(ctx context.Context, m *gossip.Member) error {
	defer d.measure("leader.reconcileMember", time.Now())
	switch m.Status {
	case gossip.Alive:
		return d.memberAlive(ctx, m)
	case gossip.Failed:
		return d.memberFailed(ctx, m)
	case gossip.Left:
		return d.memberLeft(ctx, m)
	default:
		return nil
	}
}

// memberAlive writes the member's node, its liveness and, for a server, the
// service that stands for it. The node's addresses and metadata beyond what
// gossip knows belong to the member's own agent and are left as they are.
func (d *Deps) memberAlive(ctx context.Context, m *gossip.Member) error {
	var service *catalog.Service
	if m.IsServer() {
		service = serverService(m)
	}
	if err := d.releaseName(ctx, m); err != nil {
		return err
	}
	if d.awaitsSync(m) {
		return nil
	}
	return d.write(ctx, m, service, liveness(m.Name, health.Passing, health.SerfAlive))
}

// hasLiveness reports whether the catalog knows if a member lives.
func (d *Deps) hasLiveness(node string) bool {
	checks, _ := d.View().Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	return slices.ContainsFunc(checks, func(c *health.Check) bool { return c.ID == health.SerfHealth })
}

// releaseName lets a member have the name of a node with another ID. That one is
// no member any more: it may have been replaced so soon that nobody missed it. One
// that lives, and writes its name in other capital letters, keeps it.
func (d *Deps) releaseName(ctx context.Context, m *gossip.Member) error {
	view := d.View()
	n, _ := view.Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil)
	if n == nil || n.ID == "" || m.ID == "" || strings.EqualFold(n.ID, m.ID) {
		return nil
	}
	for _, other := range d.Pool.Members() {
		switch {
		case other.Status != gossip.Alive || !strings.EqualFold(other.ID, n.ID):
		case catalog.SameName(other.Name, n.Name):
			return fmt.Errorf("the members %q (id %s at %s) and %q (id %s at %s) have the same name in the catalog: rename one of them with -node",
				other.Name, other.ID, other.Addr, m.Name, m.ID, m.Addr)
		default:
			// It is there by another name, and takes with it what stood on this one.
			return d.Apply(ctx, &catalog.Deregister{Node: n.Name})
		}
	}
	// Nobody else has that name, so the ID is not waited for, whoever led when it was
	// lost.
	d.meet(n.ID)
	gone := *m
	gone.ID = n.ID
	return d.memberFailed(ctx, &gone)
}

// memberFailed marks the node, if it is known, and keeps all that stands on it.
func (d *Deps) memberFailed(ctx context.Context, m *gossip.Member) error {
	if n, _ := d.View().Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil); n == nil {
		return nil // somebody removed it, and it did not come back since
	}
	return d.write(ctx, m, nil, liveness(m.Name, health.Critical, health.SerfFailed))
}

// write registers a member's node, instance and liveness, unless the catalog
// has them all.
func (d *Deps) write(ctx context.Context, m *gossip.Member, service *catalog.Service, alive health.Check) error {
	r := &health.Register{
		Registration: catalog.Registration{Node: d.nodeOf(m), Service: service},
		Checks:       []health.Check{alive},
	}
	if err := r.Normalize(); err != nil {
		return err
	}
	// A missing node is only created, never replaced: its agent's complete version may enter the log first.
	has, _ := d.View().Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil)
	r.SkipNodeUpdate = has == nil || d.nodeMatches(has, &r.Node)
	if has != nil && r.SkipNodeUpdate && d.isRegistered(r) {
		return nil
	}
	return d.Apply(ctx, r)
}

// memberLeft removes the node and all that stands on it. The leader never
// removes itself.
func (d *Deps) memberLeft(ctx context.Context, m *gossip.Member) error {
	if catalog.SameName(m.Name, d.Self().Name) {
		return nil
	}
	view := d.View()
	if n, _ := view.Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil); n == nil {
		return nil
	}
	return d.Apply(ctx, &catalog.Deregister{Node: m.Name})
}

// nodeOf is a member's node as far as gossip knows it; of itself the leader
// knows everything.
func (d *Deps) nodeOf(m *gossip.Member) catalog.Node {
	// With another ID, m is a predecessor of the leader, as a restored snapshot can contain.
	if self := d.Self(); catalog.SameName(m.Name, self.Name) && (m.ID == "" || strings.EqualFold(m.ID, self.ID)) {
		return self
	}
	return catalog.Node{ID: m.ID, Name: m.Name, Address: m.Addr.String()}
}

// nodeMatches reports whether the catalog's node has the ID, name and address of n.
// Of the leader's own node all must be equal.
func (d *Deps) nodeMatches(has, n *catalog.Node) bool {
	if catalog.SameName(n.Name, d.Self().Name) {
		return has.Equal(n)
	}
	return has.ID == n.ID && has.Name == n.Name && has.Address == n.Address
}

// isRegistered reports whether the catalog already has the instance and the checks of
// r, so that nothing needs to go through the log.
func (d *Deps) isRegistered(r *health.Register) bool {
	view := d.View()
	detail, _ := view.Catalog.NodeServices(&catalog.NodeServices{Node: r.Node.Name}, nil)
	if detail == nil {
		return false
	}
	if r.Service != nil {
		want, found := *r.Service, false
		want.Node = detail.Node.Name
		for _, s := range detail.Services {
			found = found || s.Equal(&want)
		}
		if !found {
			return false
		}
	}
	has, _ := view.Health.NodeChecks(&health.NodeChecks{Node: r.Node.Name}, nil)
	for _, want := range r.Checks {
		want.Node = detail.Node.Name
		found := false
		for _, c := range has {
			found = found || c.Equal(&want)
		}
		if !found {
			return false
		}
	}
	return true
}

func liveness(node string, status health.Status, output string) health.Check {
	return health.Check{Node: node, ID: health.SerfHealth, Name: health.SerfHealthName, Status: status, Output: output}
}

// serverService is the service that stands for a server agent: its port, and
// what its tags say about versions.
func serverService(m *gossip.Member) *catalog.Service {
	port, _ := strconv.Atoi(m.Tags["port"]) // a tag of ours; without one the port is unknown
	return &catalog.Service{
		ID:   catalog.ServerService,
		Name: catalog.ServerService,
		Port: port,
		Meta: map[string]string{
			"non_voter":             "false",
			"raft_version":          m.Tags["raft_vsn"],
			"read_replica":          "false",
			"serf_protocol_current": strconv.Itoa(gossip.ProtocolCur),
			"serf_protocol_min":     strconv.Itoa(gossip.ProtocolMin),
			"serf_protocol_max":     strconv.Itoa(gossip.ProtocolMax),
			"version":               versionOf(m),
		},
	}
}

// versionOf is the version that a member tells of itself.
func versionOf(m *gossip.Member) string {
	version, _, _ := strings.Cut(m.Tags["build"], ":")
	return version
}

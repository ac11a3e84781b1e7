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
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/text/lettercase"
)

// reconcileMembers keeps the catalog consistent with the gossip members. It reconciles at the
// start, after each change of the members, and every ReconcileInterval in case a change was missed.
func (d *Deps) reconcileMembers(ctx context.Context) {
	d.onChange(ctx, "cannot reconcile the catalog with the gossip members", func() (time.Duration, error) {
		unconfirmed, err := d.reconcile(ctx)
		if unconfirmed > 0 {
			return confirmInterval, err
		}
		return ReconcileInterval, err
	})
}

// onChange calls step repeatedly until ctx is canceled: at the start, after each change of the
// members, after a restore, and when the delay that step returned has passed. If step fails,
// onChange logs the error with the message trouble, and retries within retryInterval.
func (d *Deps) onChange(ctx context.Context, trouble string, step func() (again time.Duration, err error)) {
	changed, cancel := d.Pool.Subscribe()
	defer cancel()
	for {
		replaced := d.Machine.View().Gone()
		wait, err := step()
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			d.Logger.Warn(trouble, "error", err)
			wait = min(wait, retryInterval)
		}
		due := time.After(wait)
		// Pause in proportion to the pool's size. A large pool changes constantly, and each step
		// visits every member, so the steps would otherwise run back to back.
		backoff.Sleep(ctx, time.Duration(len(d.Pool.Members())/reconcileChunk)*pausePerChunk)
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-replaced:
		case <-due:
		}
	}
}

// reconcile updates the catalog node of every member, and then removes the nodes of former members.
// An error for one member does not stop the others. It returns the number of members whose failure
// or return is not confirmed yet, or whose move gossip has not reported yet.
//
// If a live member that is not new has no serfHealth check, its node was removed, either by the
// leader or by a user. Its services and checks were removed with the node, and its agent may not
// have noticed, for example if only its outgoing packets were lost. reconcile therefore tells that
// agent to register again.
func (d *Deps) reconcile(ctx context.Context) (unconfirmed int, err error) {
	defer d.Metrics.Took("leader.reconcile", time.Now())
	errs := []error{d.initAutopilotConfig(ctx), d.recordProtocol(ctx)}
	moving, err := d.settleAddresses(ctx) // its pings take time, so the members are read afterwards
	errs = append(errs, err)
	members := map[string]bool{lettercase.Lower(d.Self.Load().Name): true}
	living := map[string]bool{}
	all := d.Pool.Members()
	for _, m := range all {
		living[lettercase.Lower(m.Name)] = living[lettercase.Lower(m.Name)] || m.Status == gossip.Alive
	}
	first, empty := len(d.seen) == 0, !d.hasLiveness(d.Self.Load().Name)
	updates := make([]memberUpdate, 0, len(all))
	var suspects, returning []gossip.Member
	for _, m := range all {
		name := lettercase.Lower(m.Name)
		isNew := empty || (!first && !d.seen[name])
		members[name], d.seen[name] = true, true
		d.Autopilot.Meet(m.ID)
		if m.Status != gossip.Alive && living[name] {
			continue // a live member has this name in different case
		}
		if d.Machine.View().Shared.Has(m.Name) {
			continue // a shared node belongs to no single agent
		}
		if d.hasMoved(&m) {
			continue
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
	if len(forgotten) > 0 {
		errs = append(errs, d.Cluster.AnnounceForgotten(forgotten))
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
	return moving + len(suspects) + len(returning) - len(confirmed), errors.Join(errs...)
}

// memberUpdate is a gossip member whose catalog node is to be updated, with the result of that
// update.
type memberUpdate struct {
	member gossip.Member
	known  bool // false if the catalog had lost the member's node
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

func (d *Deps) reconcileMember(ctx context.Context, m *gossip.Member) error {
	defer d.Metrics.Took("leader.reconcileMember", time.Now())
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

// memberAlive registers a live member's node with a passing serfHealth check. For a server, it also
// registers the server service. For a client agent, it removes that service, which a former server
// still has. It does not write an existing node whose ID and name are correct, because the node's
// tagged addresses and its metadata belong to the member's own agent.
func (d *Deps) memberAlive(ctx context.Context, m *gossip.Member) error {
	var service *catalog.Service
	if m.IsServer() {
		service = serverService(m)
	}
	if err := d.releaseName(ctx, m); err != nil {
		return err
	}
	if service == nil && d.Machine.View().Catalog.Instance(m.Name, catalog.ServerService) != nil {
		if err := d.Apply(ctx, &catalog.Deregister{Node: m.Name, ServiceID: catalog.ServerService}); err != nil {
			return err
		}
	}
	if d.awaitsSync(m) {
		return nil
	}
	return d.write(ctx, m, service, liveness(m.Name, health.Passing, health.SerfAlive))
}

// hasLiveness reports whether a node has a serfHealth check, with any status.
func (d *Deps) hasLiveness(node string) bool {
	checks, _ := d.Machine.View().Health.NodeChecks(&health.NodeChecks{Node: node}, nil)
	return slices.ContainsFunc(checks, func(c *health.Check) bool { return c.ID == health.SerfHealth })
}

// releaseName frees m's name if a catalog node with another ID has that name. That node's agent may
// have been replaced so quickly that gossip never reported a failure, so releaseName marks the node
// as failed. It returns an error instead if that agent is still alive under the same name in
// different case.
func (d *Deps) releaseName(ctx context.Context, m *gossip.Member) error {
	view := d.Machine.View()
	n, _ := view.Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil)
	if n == nil || n.ID == "" || m.ID == "" || lettercase.Equal(n.ID, m.ID) {
		return nil
	}
	for _, other := range d.Pool.Members() {
		switch {
		case other.Status != gossip.Alive || !lettercase.Equal(other.ID, n.ID):
		case catalog.SameName(other.Name, n.Name):
			return fmt.Errorf("the members %q (id %s at %s) and %q (id %s at %s) have the same name in the catalog: rename one of them with -node",
				other.Name, other.ID, other.Addr, m.Name, m.ID, m.Addr)
		default:
			// The agent that had this name is alive under a new name, and registers its services
			// under that name. The old node is therefore obsolete.
			return d.Apply(ctx, &catalog.Deregister{Node: n.Name})
		}
	}
	// The member m has replaced the node with the ID n.ID. Record that ID as a former member, so
	// that Autopilot need not wait for the old server to return, even if another server was the
	// leader when it disappeared.
	d.Autopilot.Meet(n.ID)
	gone := *m
	gone.ID = n.ID
	return d.memberFailed(ctx, &gone)
}

// memberFailed sets the serfHealth check of a member's node to critical. It keeps the node's
// services and other checks.
func (d *Deps) memberFailed(ctx context.Context, m *gossip.Member) error {
	if n, _ := d.Machine.View().Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil); n == nil {
		return nil // the node was deregistered; do not recreate it
	}
	return d.write(ctx, m, nil, liveness(m.Name, health.Critical, health.SerfFailed))
}

// write registers a member's node with the serfHealth check in the parameter alive, and with
// service unless that is nil. It proposes nothing if the catalog already has all of them.
func (d *Deps) write(ctx context.Context, m *gossip.Member, service *catalog.Service, alive health.Check) error {
	r := &health.Register{
		Node: d.nodeOf(m), Service: service,
		Checks: []health.Check{alive},
	}
	if err := r.Normalize(); err != nil {
		return err
	}
	// If the node is missing, only create it, and do not overwrite it. The node's agent may
	// register a more complete version that enters the log before this command.
	has, _ := d.Machine.View().Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil)
	r.SkipNodeUpdate = has == nil || d.nodeMatches(has, &r.Node)
	if has != nil && r.SkipNodeUpdate && d.isRegistered(r) {
		return nil
	}
	return d.Apply(ctx, r)
}

// memberLeft deregisters the node of a member that has left, with its services and checks. The
// leader never deregisters its own node.
func (d *Deps) memberLeft(ctx context.Context, m *gossip.Member) error {
	if catalog.SameName(m.Name, d.Self.Load().Name) {
		return nil
	}
	view := d.Machine.View()
	if n, _ := view.Catalog.Node(&catalog.NodeQuery{Name: m.Name}, nil); n == nil {
		return nil
	}
	return d.Apply(ctx, &catalog.Deregister{Node: m.Name})
}

// nodeOf returns the catalog node for a member. For the leader itself, that is the complete node.
// For other members, it has only the ID, name and address that gossip provides.
func (d *Deps) nodeOf(m *gossip.Member) catalog.Node {
	// Use the leader's own node only if the ID matches too. A member with the leader's name and
	// another ID stands for an earlier node, which a restored snapshot can contain.
	if self := d.Self.Load(); catalog.SameName(m.Name, self.Name) && (m.ID == "" || lettercase.Equal(m.ID, self.ID)) {
		return *self
	}
	return catalog.Node{ID: m.ID, Name: m.Name, Address: m.Addr.String()}
}

// nodeMatches reports whether has, the node in the catalog, matches n in ID and name. The address
// is left to [Deps.settleAddresses]. For the leader's own node, all fields must match.
func (d *Deps) nodeMatches(has, n *catalog.Node) bool {
	if catalog.SameName(n.Name, d.Self.Load().Name) {
		return has.Equal(n)
	}
	return has.ID == n.ID && has.Name == n.Name
}

// isRegistered reports whether the catalog already has the service instance and the checks of r, so
// that no command is needed.
func (d *Deps) isRegistered(r *health.Register) bool {
	view := d.Machine.View()
	detail, _ := view.Catalog.NodeServices(&catalog.NodeServices{Node: r.Node.Name}, nil)
	if detail == nil {
		return false
	}
	if r.Service != nil {
		want := *r.Service
		want.Node = detail.Node.Name
		if !slices.ContainsFunc(detail.Services, func(s *catalog.Service) bool { return s.Equal(&want) }) {
			return false
		}
	}
	has, _ := view.Health.NodeChecks(&health.NodeChecks{Node: r.Node.Name}, nil)
	for _, want := range r.Checks {
		want.Node = detail.Node.Name
		if !slices.ContainsFunc(has, func(c *health.Check) bool { return c.Equal(&want) }) {
			return false
		}
	}
	return true
}

func liveness(node string, status health.Status, output string) health.Check {
	return health.Check{Node: node, ID: health.SerfHealth, Name: health.SerfHealthName, Status: status, Output: output}
}

// serverService returns the service instance that represents a server in the catalog. It has the
// server's RPC port, and the versions from the server's tags.
func serverService(m *gossip.Member) *catalog.Service {
	port, _ := strconv.Atoi(m.Tags["port"]) // the port is 0 if the tag is missing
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

// versionOf returns the version in a member's tag "build".
func versionOf(m *gossip.Member) string {
	version, _, _ := strings.Cut(m.Tags["build"], ":")
	return version
}

package sharednode

import (
	"context"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// AddService registers an instance with its checks: on the shared node if this server has one, and
// otherwise on its own node. A registration on the shared node is committed to Raft when AddService
// returns.
func (m *Member) AddService(ctx context.Context, o mvcc.WriteOptions, reg check.Registration, replace bool) error {
	node := m.cfg.Settings.SharedNode()
	if node == "" {
		return m.cfg.Own.AddService(ctx, o, reg, replace)
	}
	if err := registration.PrepareService(&reg); err != nil {
		return err
	}
	if err := m.validateService(node, &reg); err != nil {
		return err
	}
	old := m.SharedInstance(reg.Service.ID)
	reg = *registration.Readdressed(&reg, old)
	cmd := &shared.Register{Node: node, ServiceID: reg.Service.ID, Service: registration.ServiceRow(node, &reg), Replace: replace, ResetIfMoved: true}
	for _, d := range reg.Checks {
		// If several checks have the same ID, the last one wins, as it does at an ordinary agent.
		cmd.Checks = slices.DeleteFunc(cmd.Checks, func(c shared.NewCheck) bool { return c.Row.ID == d.ID })
		cmd.Checks = append(cmd.Checks, shared.NewCheck{Row: *registration.CheckRow(node, &d, true), Definition: registration.Stored(&d)})
	}
	if err := m.apply(ctx, o, cmd); err != nil {
		return err
	}
	if old != nil && registration.Endpoint(old).IsValid() {
		// The application is back, so another name that it registers next must not remove this one.
		m.askRunners(ctx, m.view(), []*catalog.Service{old}, true)
	}
	return m.dropSuperseded(ctx, o, cmd.Service)
}

// dropSuperseded is called after s was registered on the shared node. It removes an earlier
// registration with the same ID and service name from this server's own node. It leaves that
// registration alone if [Member.moveAll] will remove it anyway.
func (m *Member) dropSuperseded(ctx context.Context, o mvcc.WriteOptions, s *catalog.Service) error {
	own := m.cfg.Own.ClientService(s.ID)
	if own == nil || own.Service.Name != s.Name || (shared.SameInstance(&own.Service, s) && m.validateService(s.Node, &own.Registration) == nil) {
		return nil
	}
	if err := m.cfg.Own.RemoveService(ctx, o, s.ID); mvcc.CodeOf(err) != mvcc.Unknown {
		return err
	}
	return nil
}

// RemoveService removes an instance with its checks.
func (m *Member) RemoveService(ctx context.Context, o mvcc.WriteOptions, id string) error {
	return m.changeInstance(ctx, id,
		func() error { return m.cfg.Own.RemoveService(ctx, o, id) },
		func(node string) error { return m.apply(ctx, o, &shared.Deregister{Node: node, ID: id}) })
}

// RemoveOwnService removes an instance from this server's own node, even if the shared node has an
// instance with the same ID. It first calls authorize with the instance's service name, and returns
// any error from that call.
func (m *Member) RemoveOwnService(ctx context.Context, o mvcc.WriteOptions, id string, authorize func(service string) error) error {
	s, _ := m.cfg.Own.WatchService(id)
	if s == nil {
		return health.UnknownService(id)
	}
	if err := authorize(s.Name); err != nil {
		return err
	}
	return m.cfg.Own.RemoveService(ctx, o, id)
}

// AddCheck registers a check of an existing instance.
func (m *Member) AddCheck(ctx context.Context, o mvcc.WriteOptions, d check.Definition) error {
	node, err := m.cfg.Settings.SharedNode(), registration.PrepareCheck(&d)
	if err == nil && node != "" && (!m.cfg.Own.FileService(d.ServiceID) || m.SharedInstance(d.ServiceID) != nil) {
		err = m.validateCheck(node, &d)
	}
	if err != nil {
		return err
	}
	return m.changeInstance(ctx, d.ServiceID, func() error { return m.cfg.Own.AddCheck(ctx, o, d) }, func(node string) error {
		if err := m.validateCheck(node, &d); err != nil {
			return err
		}
		added := shared.NewCheck{Row: *registration.CheckRow(node, &d, false), Definition: registration.Stored(&d)}
		return m.apply(ctx, o, &shared.Register{Node: node, ServiceID: d.ServiceID, Checks: []shared.NewCheck{added}})
	})
}

// RemoveCheck removes a check.
func (m *Member) RemoveCheck(ctx context.Context, o mvcc.WriteOptions, id string) error {
	return m.changeCheck(ctx, id,
		func() error { return m.cfg.Own.RemoveCheck(ctx, o, id) },
		func(node string) error { return m.apply(ctx, o, &shared.Deregister{Node: node, ID: id, OfCheck: true}) })
}

// UpdateTTL sets the status and output of a TTL check, and restarts its TTL.
func (m *Member) UpdateTTL(ctx context.Context, o mvcc.WriteOptions, id string, status health.Status, output string) error {
	return m.changeCheck(ctx, id, func() error { return m.cfg.Own.UpdateTTL(ctx, o, id, status, output) }, func(node string) error {
		report := &shared.Report{Node: node, CheckID: id, Status: status}
		if output != "" && !m.cfg.Settings.DiscardCheckOutput() {
			var d check.Definition
			if c := m.view().Shared.Check(node, id); c != nil {
				d.OutputMaxSize = c.Definition.OutputMaxSize
			}
			report.Output = d.CutOutput(output, m.cfg.CheckOptions.OutputMaxSize)
		}
		m.cfg.Metrics.CountOfNode("muster.shared.reports", node)
		return m.apply(ctx, o, report)
	})
}

// SetNodeMaintenance enables or disables maintenance mode for this server's own node. It never
// affects the shared node.
func (m *Member) SetNodeMaintenance(ctx context.Context, o mvcc.WriteOptions, on bool, reason string) error {
	return m.cfg.Own.SetNodeMaintenance(ctx, o, on, reason)
}

// SetServiceMaintenance enables or disables maintenance mode for an instance.
func (m *Member) SetServiceMaintenance(ctx context.Context, o mvcc.WriteOptions, id string, on bool, reason string) error {
	return m.changeInstance(ctx, id, func() error { return m.cfg.Own.SetServiceMaintenance(ctx, o, id, on, reason) }, func(node string) error {
		if len(reason) > health.MaxText {
			return registration.Invalid("The reason has %d bytes; the limit is %d", len(reason), health.MaxText)
		}
		d := registration.ServiceMaintenance(id, reason)
		row := registration.CheckRow(node, &d, true)
		row.Type = check.Maintenance
		return m.apply(ctx, o, &shared.Maintain{Row: *row, On: on})
	})
}

// apply executes a command on behalf of an API client. It always uses the local datacenter, because
// the agent endpoints ignore the datacenter in a request.
func (m *Member) apply(ctx context.Context, o mvcc.WriteOptions, cmd any) error {
	o.Datacenter = ""
	_, err := m.cfg.Store.Apply(ctx, o, cmd)
	return err
}

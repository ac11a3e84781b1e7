package local

import (
	"cmp"
	"context"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// The name and default notes of the node's maintenance check.
const (
	nodeMaintenanceName = "Node Maintenance Mode"
	nodeNoReason        = "Maintenance mode is enabled for this node, but no reason was provided. This is a default message."
)

// SetNodeMaintenance enables or disables maintenance mode for the node, which takes all its
// instances out of service. Requesting the current mode changes nothing, not even the reason. The
// mode persists across restarts.
func (r *Registry) SetNodeMaintenance(ctx context.Context, o mvcc.WriteOptions, on bool, reason string) error {
	return r.setMaintenance(ctx, o, on, check.Definition{ID: health.NodeMaintenance, Token: o.Token, Name: nodeMaintenanceName, Notes: cmp.Or(reason, nodeNoReason)})
}

// SetServiceMaintenance is like [Registry.SetNodeMaintenance], but applies to a single instance.
func (r *Registry) SetServiceMaintenance(ctx context.Context, o mvcc.WriteOptions, id string, on bool, reason string) error {
	d := registration.ServiceMaintenance(id, reason)
	d.Token = o.Token
	return r.setMaintenance(ctx, o, on, d)
}

func (r *Registry) setMaintenance(ctx context.Context, o mvcc.WriteOptions, on bool, d check.Definition) error {
	return r.commit(ctx, o.Origin, func(p *plan) error {
		row, err := p.serviceOf(&d)
		switch is := p.check(d.ID) != nil; {
		case err != nil:
			return health.UnknownService(d.ServiceID)
		case on == is:
			return nil
		case is:
			p.removeCheck(d.ID)
			return nil
		}
		p.checks[d.ID] = r.cfg.newMaintenance(d, row)
		return p.finishChecks()
	})
}

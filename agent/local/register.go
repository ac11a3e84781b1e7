package local

import (
	"context"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/check"
	"github.com/muster-sd/muster/health/registration"
	"github.com/muster-sd/muster/internal/mvcc"
)

// AddService registers an instance with its checks, replacing any instance with the same ID.
// Existing checks keep their status and output. Checks of the instance that are not in reg are kept
// unless replace is set. After a successful return, the registration survives a crash. It has
// usually reached the catalog by then, but that is not guaranteed.
func (r *Registry) AddService(ctx context.Context, o mvcc.WriteOptions, reg check.Registration, replace bool) error {
	if err := registration.PrepareService(&reg); err != nil {
		return err
	}
	if fault := catalog.NotInDNS(reg.Service.Name); fault != "" {
		r.cfg.Logger.Warn(logNotInDNS, "service", reg.Service.ID, "reason", fault, detail(logNotInDNS))
	}
	for i := range reg.Checks {
		if err := r.cfg.allow(&reg.Checks[i], fromClient); err != nil {
			return err
		}
	}
	return r.commit(ctx, o.Origin, func(p *plan) error { return p.addService(&reg, replace) })
}

// RemoveService removes an instance with its checks.
func (r *Registry) RemoveService(ctx context.Context, o mvcc.WriteOptions, id string) error {
	return r.commit(ctx, o.Origin, func(p *plan) error {
		if p.service(id) == nil && !r.table.isDamaged(id) {
			return health.UnknownService(id)
		}
		return p.releaseService(id)
	})
}

// AddCheck registers a node-level check or, if d has a service ID, a check of that local instance.
// It provides the same guarantees as [Registry.AddService].
func (r *Registry) AddCheck(ctx context.Context, o mvcc.WriteOptions, d check.Definition) error {
	if err := registration.PrepareCheck(&d); err != nil {
		return err
	}
	return r.commit(ctx, o.Origin, func(p *plan) error {
		row, err := p.serviceOf(&d)
		if err != nil {
			return err
		}
		if err := r.cfg.allow(&d, fromClient); err != nil {
			return err
		}
		return p.addCheck(r.cfg.newCheck(d, row, false, fromClient))
	})
}

// RemoveCheck removes a check. If several instances have registered a check with this ID, it
// succeeds without removing any, because it cannot tell which instance the request is for.
func (r *Registry) RemoveCheck(ctx context.Context, o mvcc.WriteOptions, id string) error {
	return r.commit(ctx, o.Origin, func(p *plan) error {
		c := p.check(id)
		if c == nil {
			return health.UnknownCheck(id)
		}
		p.releaseID(c)
		return nil
	})
}

package state

import (
	"slices"

	"github.com/muster-sd/muster/agent/migration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
)

// carriesPorts reports whether a command can store an instance with named ports.
func carriesPorts(cmd any) bool {
	switch c := cmd.(type) {
	case *health.Register:
		return hasPorts(c.Service)
	case *shared.Register:
		return hasPorts(c.Service)
	case *shared.Move:
		return hasPorts(c.Register.Service)
	case *health.Transaction:
		return slices.ContainsFunc(c.Ops, func(o health.TxnOp) bool { return o.Service != nil && hasPorts(&o.Service.Service) })
	case *migration.Import:
		return slices.ContainsFunc(c.Register, func(r health.Register) bool { return hasPorts(r.Service) })
	case *Restore:
		return c.NamedPorts
	}
	return false
}

func hasPorts(s *catalog.Service) bool { return s != nil && len(s.Ports) > 0 }

// serviceVersion returns the protocol version that the fields of a stored instance require.
func serviceVersion(s *catalog.Service) int {
	if hasPorts(s) {
		return portsVersion
	}
	return 0
}

// HasNamedPorts reports whether any instance in v has named ports. It can visit every instance.
func (v *View) HasNamedPorts() bool {
	return !v.Catalog.Rows(func(row any) bool {
		s, _ := row.(*catalog.Service)
		return !hasPorts(s)
	})
}

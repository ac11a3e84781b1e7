package state

import "github.com/muster-sd/muster/catalog"

// carriesPorts reports whether a command can store an instance with named ports.
func carriesPorts(cmd any) bool {
	c := schema.commands.of(cmd)
	return c != nil && c.namedPorts != nil && c.namedPorts(cmd)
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

package registration

import (
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
)

// AddressFaults returns a sentence for each address of an instance to which no client can connect.
// Each sentence begins with "its", as in `its address "x y" ...`. Such a registration is still
// accepted, because earlier releases accepted it.
func AddressFaults(n *catalog.Node, s *catalog.Service) (faults []string) {
	add := func(what, address string) {
		if _, fault := catalog.ParseAddress(address); address != "" && fault != "" {
			faults = append(faults, fmt.Sprintf("its %s %.256q %s", what, address, fault))
		}
	}
	if add("address", s.Address); s.Address == "" {
		add("node's address", n.Address)
	}
	for _, tag := range slices.Sorted(maps.Keys(s.TaggedAddresses)) {
		if address := s.TaggedAddresses[tag].Address; address != s.Address {
			add(fmt.Sprintf("tagged address %.64q =", tag), address)
		}
	}
	return faults
}

// Readdressed removes outdated tagged addresses from a normalized registration, and derives them
// again; see [catalog.Service.DropCopiedAddresses]. old is the currently registered version of the
// instance, or nil. reg is not modified.
func Readdressed(reg *check.Registration, old *catalog.Service) *check.Registration {
	if old == nil {
		return reg
	}
	out := *reg
	out.Service.DropCopiedAddresses(old)
	out.Normalize()
	return &out
}

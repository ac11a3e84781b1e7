package registration

import (
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
)

// AddressFaults describes the addresses of an instance to which no client can connect, each in a sentence about
// "its" address. Registrations with such addresses are accepted, because earlier releases accepted them.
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

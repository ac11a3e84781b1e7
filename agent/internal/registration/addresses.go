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

// Readdressed removes outdated tagged addresses from a normalized registration. old is the
// currently registered version of the instance, or nil. reg is not modified.
//
// The agent derives tagged addresses such as lan_ipv4 from an instance's address and port. A client
// that reads the instance, changes its address and registers it again sends those old tagged
// addresses back, and DNS would prefer them to the new address. Readdressed therefore drops them,
// and derives them again.
func Readdressed(reg *check.Registration, old *catalog.Service) *check.Registration {
	if old == nil {
		return reg
	}
	out, sent, had := *reg, reg.Service.TaggedAddresses, old.TaggedAddresses
	out.Service.TaggedAddresses = maps.Clone(sent)
	derived := catalog.ServiceAddress{Address: old.Address, Port: old.Port}
	for _, family := range []string{"ipv4", "ipv6"} {
		lan, wan := "lan_"+family, "wan_"+family
		echoed := sent[lan] == had[lan] && sent[wan] == had[wan]
		for _, tag := range []string{lan, wan} {
			if echoed && old.Address != "" && had[tag] == derived {
				delete(out.Service.TaggedAddresses, tag)
			}
		}
	}
	out.Normalize()
	return &out
}

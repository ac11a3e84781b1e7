package registration

import (
	"fmt"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/check"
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

// Readdressed returns a prepared registration without the tagged addresses that the agent derived from the
// instance's earlier address or port. A client returns those if it reads the instance and changes it, and DNS
// would prefer them. old is the registered instance, or nil.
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

package containers

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
)

// metaLocalSubnet is the metadata key for the subnet of an instance's address, if that is internal to its host.
// The catalog has it so that every agent can explain the instance.
const metaLocalSubnet = "docker-local-subnet"

// metaOf returns the metadata of an instance. A subnet counts as internal if the agent is attached to it, but
// advertises an address outside it. One that the agent reaches through a router is not.
func (h host) metaOf(in *inspection, at endpoint) map[string]string {
	n := in.NetworkSettings.Networks[at.network]
	subnet := netip.PrefixFrom(n.IPAddress, n.IPPrefixLen).Masked()
	isInternal := slices.ContainsFunc(h.addresses, subnet.Contains) && !subnet.Contains(h.node)
	if !isInternal || !subnet.Contains(at.published.Addr()) || h.node.IsLoopback() {
		return nil
	}
	return map[string]string{metaLocalSubnet: subnet.String()}
}

// IsOutOfReach reports whether a container's instance has an address that is internal to its host, although a live
// member runs elsewhere. node is the address of the instance's agent.
func IsOutOfReach(s *catalog.Service, node netip.Addr, members iter.Seq[gossip.Member]) bool {
	subnet, err := netip.ParsePrefix(s.Meta[metaLocalSubnet])
	if err != nil {
		return false
	}
	for m := range members {
		if m.Status == gossip.Alive && m.Addr != node && !subnet.Contains(m.Addr) {
			return true
		}
	}
	return false
}

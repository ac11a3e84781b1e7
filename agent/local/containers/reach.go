package containers

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// metaLocalSubnet is a key in an instance's metadata. It is set if the instance's address is
// internal to its host, and its value is the subnet of that address. It is stored in the catalog,
// so that any agent can explain why the instance is unreachable. The instance stays registered,
// because a proxy on the same host may be its only client.
const metaLocalSubnet = "docker-local-subnet"

// metaOf returns the metadata for an instance: metaLocalSubnet if its address is internal to this
// host, and otherwise nil. A subnet counts as internal if the agent has an interface in it, but
// advertises an address outside it. A subnet that the agent reaches through a router is not
// internal.
//
// An internal address also gets [health.HostOnlyMeta], so that other hosts do not return it. The
// label muster.network prevents that, because the hosts may route the chosen network to each other.
func (h host) metaOf(in *inspection, at endpoint) map[string]string {
	n := in.NetworkSettings.Networks[at.network]
	subnet := netip.PrefixFrom(n.IPAddress, n.IPPrefixLen).Masked()
	isInternal := slices.ContainsFunc(h.addresses, subnet.Contains) && !subnet.Contains(h.node)
	if !isInternal || !subnet.Contains(at.published.Addr()) || h.node.IsLoopback() {
		return nil
	}
	meta := map[string]string{metaLocalSubnet: subnet.String()}
	if in.Config.Labels[labelNetwork] == "" {
		meta[health.HostOnlyMeta] = subnet.String()
	}
	return meta
}

// IsOutOfReach reports whether the instance s has an address that is internal to its Docker host,
// although the cluster has a live member on another host. node is the advertised address of the
// instance's agent.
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

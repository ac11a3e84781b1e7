package portwatch

import (
	"net"
	"net/netip"
	"slices"
)

// OnThisHost reports whether addr belongs to this host, or to one of its container networks. It
// ignores the addresses that it fails to list.
func OnThisHost(n Network, addr netip.Addr) bool {
	if addr.IsLoopback() {
		return true
	}
	own, _ := net.InterfaceAddrs()
	for _, a := range own {
		if network, ok := a.(*net.IPNet); ok && network.IP.Equal(addr.AsSlice()) {
			return true
		}
	}
	containers, _ := n.ContainerSubnets()
	return slices.ContainsFunc(containers, func(subnet netip.Prefix) bool { return subnet.Contains(addr) })
}

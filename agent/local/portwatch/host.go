package portwatch

import (
	"net"
	"net/netip"
	"slices"
)

// ThisHost is the set of the addresses of this host and of its container networks.
type ThisHost struct{ Network Network }

// Contains reports whether addr is in the set. It ignores the addresses that it fails to list.
func (h ThisHost) Contains(addr netip.Addr) bool {
	if addr.IsLoopback() {
		return true
	}
	own, _ := net.InterfaceAddrs()
	for _, a := range own {
		if network, ok := a.(*net.IPNet); ok && network.IP.Equal(addr.AsSlice()) {
			return true
		}
	}
	containers, _ := h.Network.ContainerSubnets()
	return slices.ContainsFunc(containers, func(subnet netip.Prefix) bool { return subnet.Contains(addr) })
}

package agent

import (
	"context"
	"net"
	"net/netip"
)

// dialFrom returns a dial function that uses the bind address as the source address within its
// subnet. Servers limit connections per address, so agents that share a host must not all use its
// primary one. Other destinations may need another interface, and are left to the routing table.
func dialFrom(bind netip.Addr) func(ctx context.Context, address string) (net.Conn, error) {
	subnet := subnetOf(bind)
	return func(ctx context.Context, address string) (net.Conn, error) {
		var d net.Dialer
		if to, err := netip.ParseAddrPort(address); err == nil && to.Addr() != bind && subnet.Contains(to.Addr()) {
			d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(bind, 0))
		}
		return d.DialContext(ctx, "tcp", address)
	}
}

// subnetOf returns the local subnet that contains addr, or the zero prefix.
func subnetOf(addr netip.Addr) netip.Prefix {
	local, _ := net.InterfaceAddrs() // without them, the kernel chooses every source address
	for _, a := range local {
		if subnet, err := netip.ParsePrefix(a.String()); err == nil && subnet.Contains(addr) {
			return subnet
		}
	}
	return netip.Prefix{}
}

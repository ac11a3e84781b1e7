package agent

import (
	"context"
	"net"
	"net/netip"

	"github.com/muster-sd/muster/internal/sys/tcpmss"
)

// dialFrom returns a dial function that uses bind as the source address for destinations in the
// same subnet. Servers limit the connections per source address, so several agents on one host must
// not all connect from the host's primary address. For destinations outside the subnet, the kernel
// chooses the source address, because they may need another interface.
func dialFrom(bind netip.Addr) func(ctx context.Context, address string) (net.Conn, error) {
	subnet := subnetOf(bind)
	return func(ctx context.Context, address string) (net.Conn, error) {
		d := net.Dialer{Control: tcpmss.Limit}
		if to, err := netip.ParseAddrPort(address); err == nil && to.Addr() != bind && subnet.Contains(to.Addr()) {
			d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(bind, 0))
		}
		return d.DialContext(ctx, "tcp", address)
	}
}

// subnetOf returns the local subnet that contains addr, or the zero prefix.
func subnetOf(addr netip.Addr) netip.Prefix {
	local, _ := net.InterfaceAddrs() // on error, the kernel chooses source addresses
	for _, a := range local {
		if subnet, err := netip.ParsePrefix(a.String()); err == nil && subnet.Contains(addr) {
			return subnet
		}
	}
	return netip.Prefix{}
}

package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
)

// advertised returns the gossip address that this member advertises. It uses cfg.Self, and takes a
// missing address or port from the bound socket. If the result is a wildcard address, it uses
// [privateAddr].
func advertised(cfg Config, bound netip.AddrPort) (netip.AddrPort, error) {
	addr, port := cfg.Self.Addr.Unmap(), cmp.Or(cfg.Self.Port, bound.Port())
	if !addr.IsValid() {
		addr = bound.Addr().Unmap()
	}
	if addr.IsUnspecified() {
		var err error
		if addr, err = privateAddr(); err != nil {
			return netip.AddrPort{}, err
		}
	}
	return netip.AddrPortFrom(addr.WithZone(""), port), nil
}

// privateAddr chooses an address of this machine to advertise. It prefers a private IPv4 address,
// and never returns a loopback or link-local address.
func privateAddr() (netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("cannot find a local address to advertise: %w", err)
	}
	var other netip.Addr
	for _, a := range all {
		n, ok := a.(*net.IPNet)
		if !ok {
			continue
		}
		addr, ok := netip.AddrFromSlice(n.IP)
		if addr = addr.Unmap(); !ok || addr.IsLoopback() || addr.IsLinkLocalUnicast() {
			continue
		}
		if addr.IsPrivate() && addr.Is4() {
			return addr, nil
		}
		other = cmp.Or(other, addr)
	}
	if !other.IsValid() {
		return netip.Addr{}, errors.New("cannot find a local address to advertise: set advertise_addr")
	}
	return other, nil
}

package agent

import (
	"net"
)

// HTTPAddrs returns the addresses of the plain HTTP listeners.
func (a *Agent) HTTPAddrs() []net.Addr {
	var out []net.Addr
	for _, l := range a.sockets.HTTP {
		out = append(out, l.Addr())
	}
	return out
}

// DNSAddrs returns the UDP addresses of the DNS server. TCP uses the same addresses.
func (a *Agent) DNSAddrs() []net.Addr {
	var out []net.Addr
	for _, c := range a.sockets.DNSPackets {
		out = append(out, c.LocalAddr())
	}
	return out
}

package relay

import (
	"net/netip"

	"github.com/muster-sd/muster/agent/gossip"
)

const tlsSuffix = "_tls"

// Listener is a server's listener for one protocol.
type Listener struct {
	// Addr is host:port, or empty if the server has no reachable listener.
	Addr string
	TLS  bool
	// Tunnel is set if the server also accepts relayed plaintext connections at its server port.
	Tunnel bool
}

// Advertise adds one of a server's listen addresses to its gossip tags. It prefers the server's
// advertised address, and then any other that is not a loopback address.
func Advertise(self gossip.Member, protocol string, addrs []string, tls, tunnel bool) {
	var best netip.AddrPort
	for _, text := range addrs {
		at, err := netip.ParseAddrPort(text)
		if err != nil {
			continue
		}
		if at.Addr().IsUnspecified() {
			at = netip.AddrPortFrom(self.Addr, at.Port())
		}
		if !best.IsValid() || at.Addr() == self.Addr || (best.Addr().IsLoopback() && !at.Addr().IsLoopback()) {
			best = at
		}
	}
	if !best.IsValid() {
		return
	}
	self.Tags[protocol] = best.String()
	if tls {
		self.Tags[protocol+tlsSuffix] = "1"
	}
	if tunnel {
		self.Tags[protocol+gossip.TunnelTag] = "1"
	}
}

// Advertised returns a server's listener as seen by the agent with the advertised address from.
// A loopback listener is reachable only on the server's own host.
func Advertised(server gossip.Member, protocol string, from netip.Addr) Listener {
	at, err := netip.ParseAddrPort(server.Tags[protocol])
	if err != nil || (at.Addr().IsLoopback() && !server.Addr.IsLoopback() && server.Addr != from) {
		return Listener{}
	}
	return Listener{Addr: at.String(), TLS: server.Tags[protocol+tlsSuffix] == "1", Tunnel: server.Tags[protocol+gossip.TunnelTag] == "1"}
}

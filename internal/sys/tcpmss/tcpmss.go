// Package tcpmss limits the size of the TCP segments between agents.
//
// Tunnels and overlay networks often drop packets that exceed their MTU, without telling the sender.
// Small packets such as heartbeats still pass, so nothing fails over, but each connection stalls at
// its first large message. Such networks carry at least the 1,280 bytes that IPv6 requires, so agents
// send no larger packets.
package tcpmss

import (
	"net/netip"
	"syscall"
)

// maxBytes is the largest segment: 1,280 bytes minus the headers of IPv6 and TCP.
const maxBytes = 1220

// Limit is a Control function for a [net.Dialer]. The TCP handshake tells the peer the limit, which
// therefore applies to both directions. Limit has an effect only on Linux, and not on connections to a
// loopback address.
func Limit(_, address string, c syscall.RawConn) error {
	if to, err := netip.ParseAddrPort(address); err == nil && to.Addr().IsLoopback() {
		return nil
	}
	return c.Control(setLimit)
}

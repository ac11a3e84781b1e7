// Package gossipnet runs gossip pools on a [memnet.Network]. It is separate from memnet so that the
// tests of package gossip can import memnet without an import cycle.
package gossipnet

import (
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/gossip"
)

// On returns a [gossip.Filter] that makes a gossip pool use the in-memory sockets of host. The
// filter itself lets everything pass, because the network applies the faults.
func On(host *memnet.Host) gossip.Filter { return sockets{host} }

type sockets struct{ *memnet.Host }

var _ gossip.Sockets = sockets{}

func (sockets) Packet(_, _ netip.AddrPort) []time.Duration { return []time.Duration{0} }
func (sockets) Stream(_, _ netip.AddrPort) error           { return nil }

func (s sockets) Bind(at netip.AddrPort) (net.Listener, gossip.PacketConn, error) {
	return s.ListenBoth(at.Port())
}

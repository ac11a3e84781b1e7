// Package gossipnet puts gossip pools on a [memnet.Network]. It is separate from memnet so that the
// tests of package gossip can import that.
package gossipnet

import (
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/memnet"
)

// On returns a filter that makes a pool use the sockets of a host. The network applies all faults.
func On(host *memnet.Host) gossip.Filter { return sockets{host} }

type sockets struct{ *memnet.Host }

var _ gossip.Sockets = sockets{}

func (sockets) Packet(_, _ netip.AddrPort) []time.Duration { return []time.Duration{0} }
func (sockets) Stream(_, _ netip.AddrPort) error           { return nil }

func (s sockets) Bind(at netip.AddrPort) (net.Listener, gossip.PacketConn, error) {
	return s.ListenBoth(at.Port())
}

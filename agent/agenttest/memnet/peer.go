package memnet

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"
)

// Peer is a listening host that others dial by name, as Raft servers dial each other by ID.
type Peer struct {
	net.Listener
	host *Host
}

// Peer adds a listening host with the given name. If a peer with that name exists, later dials
// reach the new peer instead.
func (n *Network) Peer(name string) *Peer {
	host := n.Host(name, netip.AddrFrom4([4]byte{127, 0, 0, 1}))
	l, _ := host.Listen(0) // cannot fail, because port 0 selects an unused port
	defer host.lock()()
	n.peers[name] = l.Addr().String()
	return &Peer{l, host}
}

// Dial connects to the named peer.
func (p *Peer) Dial(name string, timeout time.Duration) (net.Conn, error) {
	unlock := p.host.lock()
	address, ok := p.host.network.peers[name]
	unlock()
	if !ok {
		return nil, fmt.Errorf("no peer is named %q", name)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return p.host.DialTCP(ctx, address)
}

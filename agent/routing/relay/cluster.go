package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/routing/forward"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/backoff"
)

// An application that uses its own agent's etcd or ZooKeeper port does not expect its token and data
// to leave the host in plain text. The agent therefore relays such a connection through a server's
// server port, which protects it like the agent's other requests.

const (
	// maxTunnelHandshakes limits an agent's concurrent handshakes for relayed connections, because a
	// server refuses further handshakes from an address that has too many.
	maxTunnelHandshakes = rpc.MaxHandshakesPerClient / 4
	// A dial that a busy server has refused is repeated tunnelRetries times, tunnelRetryPause apart.
	tunnelRetries    = 8
	tunnelRetryPause = 250 * time.Millisecond
)

// Members finds the servers that gossip knows.
type Members interface {
	Servers() []gossip.Member
	Server(id string) (gossip.Member, bool)
}

// Witness refuses servers that lack the agent's latest data; see witness.Witness.
type Witness interface {
	Admit(ctx context.Context, server gossip.Member) error
	Err() error
}

// Handshakes limits the concurrent handshakes of an agent's tunnels.
type Handshakes chan struct{}

// NewHandshakes returns the limit that all relays of an agent must share.
func NewHandshakes() Handshakes { return make(Handshakes, maxTunnelHandshakes) }

// Cluster holds a client agent's servers, as the relay of one protocol sees them.
type Cluster struct {
	// Name is the protocol's name in gossip tags, and Protocol is its number at the server port.
	Name     string
	Protocol byte
	// Advertised is the agent's advertised address, and Addrs holds the relay's listen addresses.
	Advertised netip.Addr
	Addrs      []string
	// TLS is set if the relay's clients use TLS, which ends at the server.
	TLS bool

	Members    Members
	Forward    *forward.Store
	Witness    Witness
	Dialer     *rpc.Renewer
	Handshakes Handshakes
}

// List returns the servers with a suitable listener, in the router's order of preference.
func (c *Cluster) List() (out []Server) {
	servers := c.Members.Servers()
	for _, id := range c.Forward.Servers.List() {
		for _, m := range servers {
			if m.ID != id || m.Status == gossip.Left {
				continue
			}
			// Skip a server whose address is also the relay's own listen address, because the relay
			// would connect to itself. That happens with containers that advertise the same host
			// address, but have separate loopback interfaces.
			if l := Advertised(m, c.Name, c.Advertised); l.Addr != "" && (l.TLS || !c.TLS) && !slices.Contains(c.Addrs, l.Addr) {
				out = append(out, Server{ID: id, Addr: l.Addr})
			}
		}
	}
	return out
}

// Healthy implements [Servers].
func (c *Cluster) Healthy(ctx context.Context, id string) bool {
	return c.Forward.Servers.Probe(ctx, id)
}

// CutOff implements [Servers].
func (c *Cluster) CutOff(ctx context.Context, id string) bool { return c.Forward.CutOff(ctx, id) }

// Admit implements [Servers].
func (c *Cluster) Admit(ctx context.Context, s Server) error {
	server, _ := c.Members.Server(s.ID)
	if Advertised(server, c.Name, c.Advertised).Addr != s.Addr {
		return fmt.Errorf("the server at %s has left or moved", s.Addr)
	}
	return c.Witness.Admit(ctx, server)
}

// Tunnel implements [Servers].
func (c *Cluster) Tunnel(ctx context.Context, id string, timeout time.Duration) (net.Conn, error) {
	// The server's gossip tags decide whether to use a tunnel. A refusal at the server port is not
	// authenticated, so it must never lead to plain text.
	server, _ := c.Members.Server(id)
	if c.TLS || !Advertised(server, c.Name, netip.Addr{}).Tunnel || !c.Dialer.Encrypts(id) {
		return nil, ErrNoTunnel
	}
	select {
	case c.Handshakes <- struct{}{}:
		defer func() { <-c.Handshakes }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for retries := tunnelRetries; ; retries-- {
		conn, err := c.Dialer.Dial(ctx, c.Protocol, id, timeout)
		if !errors.Is(err, &rpc.HandshakeError{Status: rpc.StatusBusy}) || retries == 0 || !backoff.Sleep(ctx, tunnelRetryPause) {
			return conn, err
		}
	}
}

// Explain implements [Servers].
func (c *Cluster) Explain(err error) error {
	if refusal := c.Witness.Err(); refusal != nil {
		return refusal
	}
	if errors.Is(err, ErrNoServer) {
		return fmt.Errorf("%w: check ports.%s, addresses.%[2]s (loopback by default) and tls.%[2]s.enabled on the servers", err, c.Name)
	}
	return err
}

package agent

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/agent/routing/relay"
	"github.com/muster-sd/muster/agent/transport/listen"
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

// connectTunnels lets a server accept relayed connections at its server port, or a client agent
// open them.
func (a *Agent) connectTunnels() {
	dialer, handshakes := newDialer(a.process, a.identity, a.gossipLayer), make(chan struct{}, maxTunnelHandshakes)
	for protocol, port := range map[byte]*clientPort{rpc.ProtocolEtcd: a.ports.etcd, rpc.ProtocolZooKeeper: a.ports.zookeeper} {
		// A port that listens only on loopback is not meant for other hosts, so it gets no tunnel.
		if a.config.Server {
			if l := relay.Advertised(a.pool.Self(), port.name, netip.Addr{}); l.Tunnel {
				port.listeners = append(port.listeners, listen.Admitting(a.mux.Relayed(protocol, l.TLS), port.admit))
			}
			continue
		}
		if port.passesTLS {
			continue
		}
		port.tunnel = func(ctx context.Context, id string, timeout time.Duration) (net.Conn, error) {
			// The server's gossip tags decide whether to use a tunnel. A refusal at the server port is
			// not authenticated, so it must never lead to plain text.
			server, _ := a.members.Server(id)
			l := relay.Advertised(server, port.name, netip.Addr{})
			if !l.Tunnel || !dialer.Encrypts(id) {
				return nil, relay.ErrNoTunnel
			}
			select {
			case handshakes <- struct{}{}:
				defer func() { <-handshakes }()
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			return dialTunnel(ctx, a.renewer, protocol, id, timeout)
		}
	}
}

func dialTunnel(ctx context.Context, dialer *rpc.Renewer, protocol byte, id string, timeout time.Duration) (net.Conn, error) {
	for retries := tunnelRetries; ; retries-- {
		conn, err := dialer.Dial(ctx, protocol, id, timeout)
		if !errors.Is(err, &rpc.Refusal{Status: rpc.StatusBusy}) || retries == 0 || !backoff.Sleep(ctx, tunnelRetryPause) {
			return conn, err
		}
	}
}

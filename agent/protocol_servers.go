package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/relay"
)

// protocolServer is a server as the clients of a protocol see it.
type protocolServer struct {
	ID, Name string
	// PeerAddr is the server port. ClientAddr is empty without a reachable listener.
	PeerAddr, ClientAddr string
	TLS                  bool
}

// advertiseProtocols adds a server's listeners to its gossip tags.
func (a *Agent) advertiseProtocols(self gossip.Member) {
	for _, p := range a.protocols() {
		if p.serves() {
			relay.Advertise(self, p.name, p.settings(a.config).Addrs, p.secure)
		}
	}
}

// servers lists the servers that have not left the cluster.
func (p *protocol) servers() []protocolServer {
	var out []protocolServer
	for _, m := range p.agent.pool.Servers() {
		if m.Status != gossip.Left {
			l := relay.Advertised(m, p.name, p.agent.config.AdvertiseAddr)
			out = append(out, protocolServer{ID: m.ID, Name: m.Name, PeerAddr: p.agent.members.ServerAddress(m.ID), ClientAddr: l.Addr, TLS: l.TLS})
		}
	}
	return out
}

// relay connects the clients of a client agent to servers until ctx is done.
func (p *protocol) relay(ctx context.Context) error {
	r := relay.Relay{
		Servers: p.relayTargets,
		Healthy: p.agent.forward.Servers.Probe,
		Rejected: func(client net.Addr, err error) {
			if errors.Is(err, relay.ErrNoServer) {
				err = fmt.Errorf("%w: check ports.%s, addresses.%[2]s (loopback by default) and tls.%[2]s.enabled on the servers", err, p.name)
			}
			p.rejected(client, err)
		},
	}
	r.Serve(ctx, p.listeners)
	return nil
}

// relayTargets lists the live servers with a usable listener, best first.
func (p *protocol) relayTargets() []relay.Server {
	var out []relay.Server
	servers, own := p.servers(), p.settings(p.agent.config).Addrs
	for _, id := range p.agent.forward.Servers.List() {
		for _, s := range servers {
			// Containers that advertise one host address have separate loopback interfaces, so
			// a server's listen address can be the relay's own.
			if s.ID == id && s.ClientAddr != "" && (s.TLS || !p.secure) && !slices.Contains(own, s.ClientAddr) {
				out = append(out, relay.Server{ID: id, Addr: s.ClientAddr})
			}
		}
	}
	return out
}

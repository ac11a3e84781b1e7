package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/forward"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/internal/relay"
)

// protocolServer is a server as the clients of a protocol see it.
type protocolServer struct {
	ID, Name string
	// PeerAddr is the server port. ClientAddr is empty without a reachable listener.
	PeerAddr, ClientAddr string
	TLS                  bool
	// EtcdURLs is its etcd.advertise_client_urls.
	EtcdURLs string
}

const etcdURLsTag = "etcd_urls"

// advertiseProtocols adds a server's listeners to its gossip tags.
func advertiseProtocols(c *config.Config, self gossip.Member) {
	for name, p := range map[string]*config.Protocol{"etcd": &c.Etcd.Protocol, "zookeeper": &c.ZooKeeper.Protocol} {
		if serves(c, p) {
			relay.Advertise(self, name, p.Addrs, p.TLS)
		}
	}
	if c.Server && len(c.Etcd.ClientURLs) > 0 {
		self.Tags[etcdURLsTag] = strings.Join(c.Etcd.ClientURLs, ",")
	}
}

// servers lists the servers that have not left the cluster.
func (p protocol) servers() []protocolServer {
	var out []protocolServer
	for _, m := range p.members.Servers() {
		if m.Status != gossip.Left {
			l := relay.Advertised(m, p.port.name, p.config.AdvertiseAddr)
			out = append(out, protocolServer{ID: m.ID, Name: m.Name, PeerAddr: p.members.ServerAddress(m.ID), ClientAddr: l.Addr, TLS: l.TLS, EtcdURLs: m.Tags[etcdURLsTag]})
		}
	}
	return out
}

// relay makes the port of a client agent, if it is open, pass its connections to servers.
func (p protocol) relay(router *forward.Router) {
	if len(p.port.listeners) == 0 {
		return
	}
	r := relay.Relay{
		Servers: func() []relay.Server { return p.relayTargets(router) },
		Healthy: router.Probe,
		Rejected: func(client net.Addr, err error) {
			if errors.Is(err, relay.ErrNoServer) {
				err = fmt.Errorf("%w: check ports.%s, addresses.%[2]s (loopback by default) and tls.%[2]s.enabled on the servers", err, p.port.name)
			}
			p.port.rejected(client, err)
		},
	}
	p.port.serve = func(ctx context.Context) error {
		r.Serve(ctx, p.port.listeners)
		return nil
	}
}

// relayTargets lists the live servers with a usable listener, best first.
func (p protocol) relayTargets(router *forward.Router) []relay.Server {
	var out []relay.Server
	servers, own := p.servers(), p.settings(p.config)
	for _, id := range router.List() {
		for _, s := range servers {
			// Containers that advertise one host address have separate loopback interfaces, so
			// a server's listen address can be the relay's own.
			if s.ID == id && s.ClientAddr != "" && (s.TLS || !own.TLS) && !slices.Contains(own.Addrs, s.ClientAddr) {
				out = append(out, relay.Server{ID: id, Addr: s.ClientAddr})
			}
		}
	}
	return out
}

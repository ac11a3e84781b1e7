package remote

import (
	"crypto/tls"
	"log/slog"
	"strings"

	"github.com/muster-sd/muster/agent/transport/rpc"
)

// Dialer is the [Connector] that creates RPC clients.
type Dialer struct {
	// Local is the dialer for the servers of this datacenter.
	Local rpc.Dialer
	// Keys chooses the gossip key for a server of another datacenter.
	Keys   interface{ RemoteKeyFor(id string) []byte }
	Domain string
	Logger *slog.Logger
}

// Connect implements [Connector].
func (d Dialer) Connect(datacenter string, servers rpc.Resolver) Client {
	dialer, own := d.Local, credentials{d.Local.Certs, d, datacenter}
	dialer.Servers, dialer.Certs, dialer.Keys, dialer.Offers = servers, own, own, false
	return rpc.NewClient(rpc.ClientConfig{Dialer: dialer, Remote: true, Logger: d.Logger.With("datacenter", datacenter)})
}

// credentials adapts this server's TLS settings and gossip keys to another datacenter.
type credentials struct {
	rpc.Certificates
	dialer     Dialer
	datacenter string
}

func (c credentials) KeyFor(id string) []byte { return c.dialer.Keys.RemoteKeyFor(id) }

func (c credentials) Outgoing() *tls.Config {
	config := c.Certificates.Outgoing()
	if config != nil && config.ServerName != "" { // set only with verify_server_hostname
		config = config.Clone()
		config.ServerName = "server." + c.datacenter + "." + strings.TrimSuffix(c.dialer.Domain, ".")
	}
	return config
}

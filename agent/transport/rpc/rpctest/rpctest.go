// Package rpctest connects tests to server ports.
package rpctest

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"

	"github.com/muster-sd/muster/agent/transport/rpc"
)

// Dialer returns a dialer of the agent id, which has no cluster and no gossip key. It reaches every
// server at address over TCP, with TLS unless config is nil.
func Dialer(id, address string, config *tls.Config) rpc.Dialer {
	return rpc.Dialer{
		ID: id, Cluster: rpc.FixedCluster{}, Servers: rpc.FixedAddress{Address: address}, Certs: certificates{config}, Keys: rpc.FixedKey(nil),
		Net: func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
	}
}

// Client returns a client that dials with d, and logs nothing.
func Client(d rpc.Dialer) *rpc.Client {
	return rpc.NewClient(rpc.ClientConfig{Dialer: d, Logger: slog.New(slog.DiscardHandler)})
}

type certificates struct{ config *tls.Config }

func (c certificates) Outgoing() *tls.Config { return c.config }
func (certificates) Offer() *tls.Config      { return nil }

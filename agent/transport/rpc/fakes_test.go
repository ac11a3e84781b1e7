package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"

	"github.com/muster-sd/muster/internal/limit/memory"
)

// These types implement the package's dependencies by calling a function.
type (
	resolver        func(id string) (string, error)
	keys            func(id string) []byte
	settings        func() Security
	witness         func(id, address string) Guard
	changingCluster func() [16]byte
	// outgoing has no TLS if it is nil.
	outgoing func() *tls.Config
)

func (f resolver) Resolve(id string) (string, error) { return f(id) }
func (f keys) KeyFor(id string) []byte               { return f(id) }
func (f settings) Security() Security                { return f() }
func (f witness) Guard(id, address string) Guard     { return f(id, address) }
func (f changingCluster) ID() [16]byte               { return f() }
func (outgoing) Offer() *tls.Config                  { return nil }

func (f outgoing) Outgoing() *tls.Config {
	if f == nil {
		return nil
	}
	return f()
}

// members is a cluster of size agents. server, if it is set, decides whether a caller is a server.
type members struct {
	size   int
	server func() bool
}

func (m members) Size() int                   { return m.size }
func (m members) Live() int                   { return m.size }
func (m members) HasServerAt(netip.Addr) bool { return m.server != nil && m.server() }

// emptyServer is a server without data, which admits every caller.
type emptyServer struct{}

func (emptyServer) HasPredecessor() bool { return false }
func (emptyServer) Position() uint64     { return 0 }
func (emptyServer) Security() Security   { return Security{} }

var discard = slog.New(slog.DiscardHandler)

// fill sets a dependency that a test has left out.
func fill[T any](field *T, fake T) {
	if any(*field) == nil {
		*field = fake
	}
}

// completeDialer makes d use plain TCP, unless it has other settings.
func completeDialer(d Dialer) Dialer {
	fill[Cluster](&d.Cluster, FixedCluster{})
	fill[Certificates](&d.Certs, outgoing(nil))
	fill[Keys](&d.Keys, FixedKey(nil))
	d.Net = func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	return d
}

// newMux is like NewMux, with fakes for the dependencies that c lacks.
func newMux(c MuxConfig) *Mux {
	fill[Cluster](&c.Cluster, FixedCluster{})
	fill[Members](&c.Members, members{})
	fill[Settings](&c.Settings, emptyServer{})
	c.State, c.Logger = emptyServer{}, cmp.Or(c.Logger, discard)
	return NewMux(c)
}

// newServer is like NewServer, with fakes for the dependencies that c lacks.
func newServer(c ServerConfig) *Server {
	fill[Members](&c.Members, members{})
	fill[interface{ Position() uint64 }](&c.Log, emptyServer{})
	c.Memory, c.Logger = cmp.Or(c.Memory, new(memory.Detector)), cmp.Or(c.Logger, discard)
	return NewServer(c)
}

package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/muster-sd/muster/agent/certs"
)

// Cluster is this agent's cluster.
type Cluster interface {
	// ID returns the ID of the cluster, or zeros while the ID is unknown.
	ID() [16]byte
}

// Resolver finds servers by node ID.
type Resolver interface {
	// Resolve returns the host:port address of a server.
	Resolve(id string) (address string, err error)
}

// Certificates provides the TLS configuration for each new connection; see [certs.Store].
type Certificates interface {
	// Outgoing returns the configuration that verifies servers. If it returns nil, a connection uses
	// TLS only because of [Dialer.Offers] or a gossip key.
	Outgoing() *tls.Config
	// Offer returns a configuration that only presents this agent's certificate, or nil.
	Offer() *tls.Config
}

// Keys chooses the gossip key that this agent and a server must prove to each other.
type Keys interface {
	// KeyFor returns the key for the server with a node ID, or nil if no proof is needed.
	KeyFor(id string) []byte
}

// FixedCluster is a [Cluster] whose ID never changes. The zero value is an unknown cluster.
type FixedCluster [16]byte

// ID returns c.
func (c FixedCluster) ID() [16]byte { return c }

// FixedAddress is a [Resolver] that has the same result for every server.
type FixedAddress struct {
	Address string
	Err     error
}

// Resolve returns the fields of a.
func (a FixedAddress) Resolve(string) (string, error) { return a.Address, a.Err }

// FixedKey is the gossip key for every server. A nil FixedKey proves nothing.
type FixedKey []byte

// KeyFor returns k.
func (k FixedKey) KeyFor(string) []byte { return k }

// Dialer opens connections to the server ports of other agents, which it identifies by node ID. It
// resolves the address for each dial and never caches it, so a server may change its address.
type Dialer struct {
	// ID is the node ID of this agent.
	ID      string
	Cluster Cluster
	Servers Resolver
	Certs   Certificates
	Keys    Keys
	// Offers makes the agent present its certificate even if it verifies no servers. A server needs
	// that, because the other server may verify it.
	Offers bool
	// Net opens a connection to an address.
	Net func(ctx context.Context, address string) (net.Conn, error)
}

// Dial connects to the server with the given node ID and performs the handshake for protocol. Both
// must finish within timeout, or within [DialTimeout] if timeout is not positive. For a distant
// server, Dial extends that limit by the round trips of the handshake. If the server rejects the
// handshake, the error wraps a [HandshakeError].
func (d Dialer) Dial(ctx context.Context, protocol byte, id string, timeout time.Duration) (net.Conn, error) {
	conn, _, err := d.dialTimed(ctx, protocol, id, timeout)
	return conn, err
}

// dialTimed is like [Dialer.Dial], but also estimates the round-trip time to the server.
// Opening the connection and the handshake each take at least one round trip. The estimate is the
// shorter of the two times, because a lost packet or a busy server can prolong either.
func (d Dialer) dialTimed(ctx context.Context, protocol byte, id string, timeout time.Duration) (_ net.Conn, roundTrip time.Duration, _ error) {
	if id == "" || len(id) > MaxIDBytes {
		return nil, 0, fmt.Errorf("cannot dial node %q: its ID has %d bytes; it must have 1 to %d", id, len(id), MaxIDBytes)
	}
	if timeout <= 0 {
		timeout = DialTimeout
	}
	began := time.Now()
	address, err := d.Servers.Resolve(id)
	if err != nil {
		return nil, 0, fmt.Errorf("cannot dial node %q from node %q: no address: %w", id, d.ID, err)
	}
	openCtx, cancelOpen := context.WithDeadline(ctx, began.Add(timeout))
	defer cancelOpen()
	raw, err := d.Net(openCtx, address)
	if err != nil {
		return nil, 0, fmt.Errorf("cannot dial node %q from node %q: %w", id, d.ID, err)
	}
	opening := time.Since(began)
	ctx, cancel := context.WithDeadline(ctx, began.Add(timeout+handshakeRoundTrips*opening))
	defer cancel()
	h := hello{protocol: protocol, form: FormatPlain, target: id, cluster: d.Cluster.ID()}
	release := context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn, err := d.handshake(ctx, raw, h)
	if !release() && err == nil {
		err = context.Cause(ctx) // ctx closed the connection just as the handshake finished
	}
	if err != nil {
		_ = raw.Close()
		return nil, 0, fmt.Errorf("cannot dial node %q from node %q: %w", id, d.ID, err)
	}
	return conn, min(opening, time.Since(began)-opening), nil
}

// handshake performs the TLS handshake if there is one, exchanges the hello, and verifies the
// server's proof of the gossip key. It returns the connection that then carries the protocol.
func (d Dialer) handshake(ctx context.Context, conn net.Conn, h hello) (_ net.Conn, err error) {
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	key, secure := d.Keys.KeyFor(h.target), d.Certs.Outgoing()
	if secure == nil && d.Offers {
		secure = d.Certs.Offer()
	}
	isAnonymous := key != nil && secure == nil
	if isAnonymous {
		secure = anonymousTLS()
	}
	if secure != nil {
		if conn, err = clientTLS(ctx, conn, secure, h); err != nil {
			return nil, err
		}
	}
	if key != nil {
		h.form = formKeyed
		if h.proof, err = prove(conn, key, dialerSide); err != nil {
			return nil, err
		}
	}
	switch err = exchangeHello(conn, h); {
	case isAnonymous && certs.Explained(err): // the server has demanded a certificate
		err = h.refusal(StatusTLSOnly, conn.RemoteAddr().String())
	case err == nil && key != nil:
		err = verifyServerProof(conn, key)
	}
	if err != nil {
		return nil, err
	}
	return conn, conn.SetDeadline(time.Time{})
}

// exchangeHello sends the hello on a new connection, and reads the server's response.
func exchangeHello(conn net.Conn, h hello) error {
	address := conn.RemoteAddr().String()
	if _, err := conn.Write(h.append(nil)); err != nil {
		return fmt.Errorf("cannot send the handshake to %s: %w", address, err)
	}
	var status [1]byte
	if _, err := io.ReadFull(conn, status[:]); err != nil {
		if errors.Is(err, io.EOF) {
			err = errors.New("it closed the connection")
		}
		// In TLS 1.3, a rejection of the client's certificate arrives only after the TLS handshake,
		// so it may be the cause of this error.
		return fmt.Errorf("%s did not respond to the handshake: %w", address, certs.Explain(err))
	}
	if Status(status[0]) == StatusAccepted {
		return nil
	}
	refusal := &HandshakeError{
		Status: Status(status[0]), Address: address, Protocol: h.protocol, Format: h.form,
		WantCluster: h.cluster, WantID: h.target,
	}
	var err error
	refusal.HaveCluster, refusal.HaveID, err = readIdentity(conn)
	if err != nil {
		return fmt.Errorf("%s refused the handshake (%s) without identifying itself: %w", address, refusal.Status, err)
	}
	return refusal
}

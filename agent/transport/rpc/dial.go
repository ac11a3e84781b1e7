package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/muster-sd/muster/agent/certs"
)

// Dialer opens connections to the server ports of other agents, which it identifies by node ID. It
// resolves the address for each dial and never caches it, so a server may change its address.
type Dialer struct {
	// ID is the node ID of this agent. It is used in error messages.
	ID string
	// Cluster returns the ID of this agent's cluster, or zeros while the ID is unknown. If Cluster
	// is nil, the ID is always unknown.
	Cluster func() [16]byte
	// Resolve returns the host:port address of the server with the given node ID.
	Resolve func(id string) (address string, err error)
	// Net opens a connection to an address. If it is nil, the Dialer uses TCP.
	Net func(ctx context.Context, address string) (net.Conn, error)
	// TLS returns the TLS configuration for a new connection. If TLS is nil or returns nil, the
	// connection uses TLS only because of Offer or Key.
	TLS func() *tls.Config
	// Offer returns the configuration with which a server presents its certificate although TLS
	// returns nil, because the other server may verify it. Offer may be nil, or return nil.
	Offer func() *tls.Config
	// Key returns the gossip key that this agent and the server with a node ID must prove to each
	// other. Key may be nil, or return nil.
	Key func(id string) []byte
}

func configOf(source func() *tls.Config) *tls.Config {
	if source == nil {
		return nil
	}
	return source()
}

func (d Dialer) keyFor(id string) []byte {
	if d.Key == nil {
		return nil
	}
	return d.Key(id)
}

// Encrypts reports whether a connection to a server is encrypted, and authenticates that server.
func (d Dialer) Encrypts(id string) bool { return configOf(d.TLS) != nil || d.keyFor(id) != nil }

// Dial connects to the server with the given node ID and performs the handshake for protocol. Both
// must finish within timeout, or within [DialTimeout] if timeout is not positive. For a distant
// server, Dial extends that limit by the round trips of the handshake. If the server rejects the
// handshake, the error wraps a [Refusal].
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
	address, err := d.Resolve(id)
	if err != nil {
		return nil, 0, fmt.Errorf("cannot dial node %q from node %q: no address: %w", id, d.ID, err)
	}
	dial := d.Net
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	openCtx, cancelOpen := context.WithDeadline(ctx, began.Add(timeout))
	defer cancelOpen()
	raw, err := dial(openCtx, address)
	if err != nil {
		return nil, 0, fmt.Errorf("cannot dial node %q from node %q: %w", id, d.ID, err)
	}
	opening := time.Since(began)
	ctx, cancel := context.WithDeadline(ctx, began.Add(timeout+handshakeRoundTrips*opening))
	defer cancel()
	h := hello{protocol: protocol, form: FormatPlain, target: id}
	if d.Cluster != nil {
		h.cluster = d.Cluster()
	}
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
	key, secure := d.keyFor(h.target), cmp.Or(configOf(d.TLS), configOf(d.Offer))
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
	refusal := &Refusal{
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

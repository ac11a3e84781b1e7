package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/internal/tlsconn"
	"github.com/muster-sd/muster/agent/listen"
)

// A TLS connection begins with the TLS handshake, and the hello follows inside the encrypted
// stream. The first byte distinguishes TLS from plain text, so one port can accept both while a
// cluster migrates from one to the other.

// Security holds the TLS settings of a server port.
type Security struct {
	// Config is the configuration for TLS connections. If it is nil, they are refused.
	Config *tls.Config
	// Only refuses connections without TLS. Clients must then present a certificate.
	Only bool
	// ServerName is the name for which a peer's certificate must be valid for the peer to count as
	// a server. If it is empty, any name is accepted.
	ServerName string
}

// SecuredBy returns a function for [MuxConfig.Security] that builds the settings from the current
// certificates in s.
func SecuredBy(s *certs.Store) func() Security {
	return func() Security {
		c, only := s.Incoming()
		return Security{Config: c, Only: only, ServerName: s.ServerName()}
	}
}

// PhraseTLS is a stable log phrase. Operators search logs for it, so it must not change.
const PhraseTLS = "A server cannot be called until the settings or certificates of TLS fit"

// isTLSMismatch reports whether a dial failed because the TLS settings or certificates of the two
// sides do not match.
func isTLSMismatch(err error) bool {
	for _, status := range []Status{StatusNoTLS, StatusTLSOnly, StatusNoServer} {
		if errors.Is(err, &Refusal{Status: status}) {
			return true
		}
	}
	return certs.Explained(err)
}

// tlsRecord is the first byte of a TLS handshake (RFC 8446 §5.1). It must never be the
// number of a protocol.
const tlsRecord = 22

// negotiateTLS detects whether a connection uses TLS, and if so performs the TLS handshake. It
// returns the connection from which to read the hello, and a status that says whether the TLS
// settings allow that connection. The connection is nil if the TLS handshake has failed.
func (m *Mux) negotiateTLS(raw net.Conn, security Security) (net.Conn, Status) {
	whole := &peekedConn{Conn: raw}
	if _, err := io.ReadFull(raw, whole.first[:]); err != nil {
		return raw, StatusMalformed // reading the hello will report the error
	}
	switch {
	case whole.first[0] != tlsRecord && security.Only:
		return whole, StatusTLSOnly
	case whole.first[0] != tlsRecord:
		return whole, StatusAccepted
	case security.Config == nil:
		return whole, StatusNoTLS
	}
	ctx, cancel := context.WithTimeout(context.Background(), m.cfg.HandshakeTimeout)
	defer cancel()
	conn, err := listen.Handshake(ctx, whole, security.Config)
	if err != nil {
		m.mu.Lock()
		closed := m.closed
		m.mu.Unlock()
		if !closed {
			m.cfg.Logger.Log(context.Background(), m.refusalLevel(), "refused a connection", "from", raw.RemoteAddr(), "error", err)
		}
		return nil, StatusMalformed
	}
	return conn, StatusAccepted
}

// isServerPeer reports whether the peer of conn may act as a server. A peer with an auto_encrypt
// certificate never may. Without TLS, client certificates and a ServerName, servers cannot be
// distinguished from client agents, so every other peer may.
func (s *Security) isServerPeer(conn net.Conn) bool {
	secure, ok := conn.(*tls.Conn)
	if ok && certs.AutoEncrypted(secure.ConnectionState().PeerCertificates) {
		return false
	}
	if !ok || !s.Only || s.ServerName == "" {
		return true
	}
	shown := secure.ConnectionState().PeerCertificates
	return len(shown) > 0 && shown[0].VerifyHostname(s.ServerName) == nil
}

// recheck returns an error if s would reject an open connection, or would no longer treat
// its peer as a server.
func (s *Security) recheck(conn net.Conn, server bool, established time.Time) error {
	if secure, ok := conn.(*tls.Conn); ok {
		if err := tlsconn.Verify(s.Config, secure.ConnectionState(), established); err != nil {
			return err
		}
	} else if s.Only {
		return errors.New("the connection does not use TLS, which verify_incoming requires")
	}
	if server && !s.isServerPeer(conn) {
		return errors.New(StatusNoServer.String())
	}
	return nil
}

// acceptedConn is a connection whose handshake a Mux has accepted.
type acceptedConn struct {
	net.Conn
	client   bool        // the peer's certificate is not a server certificate
	remote   bool        // the peer is in another datacenter
	draining atomic.Bool // the TLS settings reject the connection, which will be closed
	// yield waits until the server has CPU time for this connection, so that client agents do not
	// delay Raft; see [pacer].
	yield func()
	// foreign reports whether the peer belongs to another cluster. It is set only if this server
	// did not know its own cluster ID during the handshake.
	foreign func() bool
}

// CloseWrite shuts down the sending side, if the connection supports that.
func (c *acceptedConn) CloseWrite() error { return closeWrite(c.Conn) }

// peekedConn is a connection whose first byte was read to detect TLS. Read returns that byte again.
type peekedConn struct {
	net.Conn
	first [1]byte
	read  bool // whether Read has returned the first byte
}

// Read returns the first byte, and then reads from the connection.
func (b *peekedConn) Read(p []byte) (int, error) {
	if b.read || len(p) == 0 {
		return b.Conn.Read(p)
	}
	b.read = true
	return copy(p, b.first[:]), nil
}

// CloseWrite shuts down the sending side, if the connection supports that.
func (b *peekedConn) CloseWrite() error { return closeWrite(b.Conn) }

func closeWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// clientTLS performs the client's side of the TLS handshake with a server.
func clientTLS(ctx context.Context, conn net.Conn, c *tls.Config, h hello) (net.Conn, error) {
	to := tls.Client(conn, c)
	err := to.HandshakeContext(ctx)
	if err == nil {
		return to, nil
	}
	address := conn.RemoteAddr().String()
	if answer, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		// The server has responded in plain text, so the first byte is the Status of a refusal.
		status := Status(answer.RecordHeader[0])
		if status == StatusUnknownForm { // the response of a release without TLS support
			status = StatusNoTLS
		}
		return nil, &Refusal{Status: status, Address: address, Protocol: h.protocol, Form: h.form, WantCluster: h.cluster, WantID: h.target, HaveID: h.target}
	}
	return nil, fmt.Errorf("TLS handshake with %s failed: %w", address, certs.Explain(err))
}

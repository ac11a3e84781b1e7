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

// A connection by TLS begins with a handshake, and the hello comes in it. The first byte
// tells both kinds of connections apart, so that one port takes both while a cluster is on
// its way from one to the other.

// Security is how a server port secures new connections.
type Security struct {
	// Config is for connections by TLS. Without it there are none.
	Config *tls.Config
	// Only refuses connections without TLS. Clients then show a certificate.
	Only bool
	// ServerName is the name that the certificate must have of who speaks as a server. Empty
	// is any.
	ServerName string
}

// SecuredBy returns how a server port secures new connections by the certificates that a store
// has at the time.
func SecuredBy(s *certs.Store) func() Security {
	return func() Security {
		c, only := s.Incoming()
		return Security{Config: c, Only: only, ServerName: s.ServerName()}
	}
}

// PhraseTLS is what people search logs for. It does not change.
const PhraseTLS = "A server cannot be called until the settings or certificates of TLS fit"

// isTLSMismatch reports whether a dial failed because both sides disagree on TLS.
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

// negotiateTLS finds out whether a connection speaks TLS, and if so, does the handshake. It returns
// the connection that the hello comes on, or nil if it was refused already.
func (m *Mux) negotiateTLS(raw net.Conn, security Security) (net.Conn, Status) {
	whole := &peekedConn{Conn: raw}
	if _, err := io.ReadFull(raw, whole.first[:]); err != nil {
		return raw, StatusMalformed // reading the hello says what is wrong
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

// isServerPeer reports whether who has connected may speak as a server. Without TLS, or without
// certificates of clients, nobody can be told apart.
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

// acceptedConn is a connection that a Mux has handed out.
type acceptedConn struct {
	net.Conn
	client   bool        // the peer's certificate is not a server certificate
	remote   bool        // the peer is in another datacenter
	draining atomic.Bool // the TLS settings reject the connection, which will be closed
	// yield waits until the server has time for this connection.
	yield func()
	// foreign reports whether the peer belongs to another cluster. It is nil if the handshake has settled that.
	foreign func() bool
}

// CloseWrite shuts down the sending side, if the connection supports that.
func (c *acceptedConn) CloseWrite() error { return closeWrite(c.Conn) }

// peekedConn is a connection whose first byte was read.
type peekedConn struct {
	net.Conn
	first [1]byte
	read  bool // the first byte was returned
}

// Read returns the first byte, and then what the connection has.
func (b *peekedConn) Read(p []byte) (int, error) {
	if b.read || len(p) == 0 {
		return b.Conn.Read(p)
	}
	b.read = true
	return copy(p, b.first[:]), nil
}

// CloseWrite ends what is sent, if the connection can.
func (b *peekedConn) CloseWrite() error { return closeWrite(b.Conn) }

func closeWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// clientTLS begins TLS with a server.
func clientTLS(ctx context.Context, conn net.Conn, c *tls.Config, h hello) (net.Conn, error) {
	to := tls.Client(conn, c)
	err := to.HandshakeContext(ctx)
	if err == nil {
		return to, nil
	}
	address := conn.RemoteAddr().String()
	if answer, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		// The server answered in the clear, and the first byte is a status.
		status := Status(answer.RecordHeader[0])
		if status == StatusUnknownForm { // says a version that knows no TLS
			status = StatusNoTLS
		}
		return nil, &Refusal{Status: status, Address: address, Protocol: h.protocol, Form: h.form, WantCluster: h.cluster, WantID: h.target, HaveID: h.target}
	}
	return nil, fmt.Errorf("TLS handshake with %s failed: %w", address, certs.Explain(err))
}

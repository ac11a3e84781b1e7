package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/transport/listen"
)

// A TLS connection begins with the TLS handshake, and the hello follows inside the encrypted
// stream. The first byte distinguishes TLS from plain text, so one port can accept both while a
// cluster migrates from one to the other.

// Security holds the settings with which a server port authenticates its callers.
type Security struct {
	// Config is the configuration for TLS connections. If it is nil, they get a temporary certificate.
	Config *tls.Config
	// Only refuses connections without TLS. Clients must then present a certificate.
	Only bool
	// ServerName is the name for which a peer's certificate must be valid for the peer to count as
	// a server. If it is empty, any name is accepted.
	ServerName string
	// Outgoing is the configuration with which this server verifies other servers, or nil. Unless
	// Only is set, a peer counts as a server only if its certificate passes that verification.
	Outgoing *tls.Config
	// Key demands a proof of the gossip key. It is nil without gossip encryption.
	Key *KeyPolicy
}

// SecuredBy returns the settings for the current certificates in s.
func SecuredBy(s *certs.Store) Security {
	c, only := s.Incoming()
	return Security{Config: c, Only: only, ServerName: s.ServerName(), Outgoing: s.Outgoing()}
}

// PhraseTLS is a stable log phrase. Operators search logs for it, so it must not change.
const PhraseTLS = "A server cannot be called until the settings or certificates of TLS fit"

// isTLSMismatch reports whether a dial failed because the TLS settings or certificates of the two
// sides do not match.
func isTLSMismatch(err error) bool {
	for _, status := range []Status{StatusNoTLS, StatusTLSOnly, StatusNoServer} {
		if errors.Is(err, &HandshakeError{Status: status}) {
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
	}
	config := security.Config
	if config == nil {
		var err error
		if config, err = temporaryTLS(); err != nil {
			return whole, StatusNoTLS
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), m.cfg.HandshakeTimeout)
	defer cancel()
	conn, err := listen.Handshake(ctx, whole, config)
	if err != nil {
		if security.Config == nil && certs.Explained(err) { // the dialer has rejected the temporary certificate
			err = errors.New(StatusNoTLS.String())
		}
		if !m.isClosed() {
			m.cfg.Logger.Log(context.Background(), m.refusalLevel(), "refused a connection", "from", raw.RemoteAddr(), "error", err)
		}
		return nil, StatusMalformed
	}
	return conn, StatusAccepted
}

// isServerPeer reports whether the TLS settings let the peer of conn, which was established at the
// given time, act as a server. A peer with an auto_encrypt certificate never may. If the settings
// verify no certificate, servers cannot be distinguished from client agents, so every other peer may.
func (s *Security) isServerPeer(conn net.Conn, established time.Time) bool {
	var shown []*x509.Certificate
	if secure, ok := conn.(*tls.Conn); ok {
		shown = secure.ConnectionState().PeerCertificates
	}
	switch {
	case certs.AutoEncrypted(shown):
		return false
	case s.Only: // the TLS handshake has verified the chain
		return s.ServerName == "" || (len(shown) > 0 && shown[0].VerifyHostname(s.ServerName) == nil)
	case s.Outgoing != nil:
		// A connection stays open if its certificate expires.
		return acceptsServer(s.Outgoing, shown, time.Now()) || acceptsServer(s.Outgoing, shown, established)
	}
	return true
}

// acceptsServer reports whether a dialer with the configuration c accepts chain at the given time.
func acceptsServer(c *tls.Config, chain []*x509.Certificate, at time.Time) bool {
	if len(chain) == 0 {
		return false
	}
	options := x509.VerifyOptions{Roots: c.RootCAs, DNSName: c.ServerName, Intermediates: x509.NewCertPool(), CurrentTime: at}
	for _, issuer := range chain[1:] {
		options.Intermediates.AddCert(issuer)
	}
	_, err := chain[0].Verify(options)
	return err == nil
}

// caller describes how a peer has authenticated in its handshake.
type caller struct {
	conn        net.Conn
	protocol    byte
	established time.Time
	key         []byte // the gossip key that the peer has proven, or nil
	admission   admission
	isServer    bool
}

// authenticate decides what the dialer that has sent h may do. acceptance is the response to send if
// the hello is accepted. If the status is StatusAccepted although the caller is notAdmitted, the
// caller may send only the [ServerConfig.PublicQuery].
func (s *Security) authenticate(conn net.Conn, h hello) (c caller, acceptance []byte, _ Status) {
	key, own := s.Key.verify(conn, h)
	c = caller{conn: conn, protocol: h.protocol, established: time.Now(), key: key, admission: s.Key.admit(h.protocol, key)}
	c.isServer = s.countsAsServer(c)
	acceptance = []byte{byte(StatusAccepted)}
	if key != nil {
		acceptance = append(acceptance, own[:]...)
	}
	// A copy of this server, or a server of a cluster that a recovery has replaced, is no member, and
	// may have an earlier key. Such a server stops only once it has read this server's status.
	asksForStatus := h.protocol == ProtocolCalls && h.cluster == [16]byte{}
	switch {
	case h.form == formKeyed && key == nil, c.admission == notAdmitted && !asksForStatus:
		return c, nil, StatusNoKey
	case h.protocol == ProtocolRaft && !c.isServer:
		return c, nil, StatusNoServer
	}
	return c, acceptance, StatusAccepted
}

func (s *Security) countsAsServer(c caller) bool {
	return c.admission == admittedFully && (c.protocol == ProtocolRaft || c.protocol == ProtocolCalls) && s.isServerPeer(c.conn, c.established)
}

// recheck returns an error if s would reject an open connection, or would give its peer other
// privileges.
func (s *Security) recheck(c caller) error {
	if c.protocol == protocolSign {
		return nil // it has no client certificate to check, and ends within seconds
	}
	if s.Key.admit(c.protocol, c.key) != c.admission {
		return errors.New(StatusNoKey.String())
	}
	if secure, ok := c.conn.(*tls.Conn); ok {
		if err := listen.VerifyTLS(s.Config, secure.ConnectionState(), c.established); err != nil {
			return err
		}
	} else if s.Only {
		return errors.New("the connection does not use TLS, which verify_incoming requires")
	}
	switch isServer := s.countsAsServer(c); {
	case c.isServer && !isServer:
		return errors.New(StatusNoServer.String())
	case isServer && !c.isServer:
		return errors.New("the peer now counts as a server, but this connection has a client agent's privileges")
	}
	return nil
}

// acceptedConn is a connection whose handshake a Mux has accepted.
type acceptedConn struct {
	net.Conn
	client   bool        // the peer may not act as a server
	remote   bool        // the peer is in another datacenter
	outsider bool        // the peer may send only the [ServerConfig.PublicQuery]
	draining atomic.Bool // the [Security] settings reject the connection, which will be closed
	// yield waits until the server has CPU time for this connection, so that client agents do not
	// delay Raft; see [pacer].
	yield func()
	// foreign reports whether the peer belongs to another cluster. It is set only if this server
	// did not know its own cluster ID during the handshake.
	foreign func() bool
}

// CloseWrite shuts down the sending side, if the connection supports that.
func (c *acceptedConn) CloseWrite() error { return closeWrite(c.Conn) }

// NetConn returns the underlying connection.
func (c *acceptedConn) NetConn() net.Conn { return c.Conn }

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

// NetConn returns the underlying connection.
func (b *peekedConn) NetConn() net.Conn { return b.Conn }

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
	if isTemporaryCertificate(err) {
		return nil, h.refusal(StatusNoTLS, address)
	}
	if answer, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		// The server has responded in plain text, so the first byte is the Status of a refusal.
		status := Status(answer.RecordHeader[0])
		if status == StatusUnknownFormat { // the response of a release without TLS support
			status = StatusNoTLS
		}
		return nil, h.refusal(status, address)
	}
	return nil, fmt.Errorf("TLS handshake with %s failed: %w", address, certs.Explain(err))
}

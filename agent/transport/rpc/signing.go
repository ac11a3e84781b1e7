package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"

	"github.com/muster-sd/muster/agent/certs"
)

// signingALPN is the ALPN protocol name of a [protocolSign] connection. It identifies such a
// connection during the TLS handshake, so that the handshake can still require a client certificate
// from all other connections.
const signingALPN = "muster-sign"

// AllowSigning returns a copy of a server port's configuration that also accepts the connections
// of [Dialer.DialSigning], without a client certificate. A [Mux] hands them only to [Mux.Signing].
func AllowSigning(c *tls.Config) *tls.Config {
	c, anonymous := c.Clone(), c.Clone()
	anonymous.ClientAuth, anonymous.NextProtos = tls.NoClientCert, []string{signingALPN}
	c.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(h.SupportedProtos, signingALPN) {
			return anonymous, nil
		}
		return nil, nil
	}
	return c
}

// Signing returns the listener for connections that request a certificate. Their peers are not
// authenticated. Such connections are refused until the listener's first Accept.
func (m *Mux) Signing() net.Listener { return m.signing }

// DialSigning connects to a server's [Mux.Signing] listener. It verifies the server, and presents
// no certificate.
func (d Dialer) DialSigning(ctx context.Context, id string) (net.Conn, error) {
	c := d.Certs.Outgoing().Clone()
	if c == nil {
		return nil, errors.New("a certificate request requires TLS")
	}
	verify := c.VerifyConnection
	c.NextProtos, c.Certificates, c.GetClientCertificate = []string{signingALPN}, nil, nil
	c.VerifyConnection = func(state tls.ConnectionState) error {
		if state.NegotiatedProtocol != signingALPN {
			return errors.New("the server does not issue certificates: it needs auto_encrypt.allow_tls = true and a version that supports it")
		}
		if verify != nil {
			return verify(state)
		}
		return nil
	}
	d.Certs = signingCerts{d.Certs, c}
	return d.Dial(ctx, protocolSign, id, 0)
}

// signingCerts replaces the outgoing configuration with that of a certificate request.
type signingCerts struct {
	Certificates
	config *tls.Config
}

func (c signingCerts) Outgoing() *tls.Config { return c.config }

// checkProtocol returns StatusAccepted if the connection may use protocol. Only a connection that
// negotiated signingALPN may use protocolSign, and it may use nothing else. A peer with an
// auto_encrypt certificate may use only the protocols of a client agent.
func checkProtocol(conn net.Conn, protocol byte) Status {
	var state tls.ConnectionState
	if secure, ok := conn.(*tls.Conn); ok {
		state = secure.ConnectionState()
	}
	switch {
	case (state.NegotiatedProtocol == signingALPN) != (protocol == protocolSign):
		return StatusNotServed
	case protocol != ProtocolCalls && protocol != protocolRenew && !isRelayed(protocol) && certs.AutoEncrypted(state.PeerCertificates):
		return StatusNoServer
	}
	return StatusAccepted
}

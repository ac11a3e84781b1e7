package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/muster-sd/muster/internal/loop"
)

// AutoEncryptCA is the prefix of the common name of every CA that servers generate for
// auto_encrypt.
const AutoEncryptCA = "Muster auto_encrypt CA "

// AutoEncrypted reports whether any certificate that a peer presented is, or was issued by, the
// auto_encrypt CA of any datacenter. Such a peer must only be treated as a client agent. The CA is
// recognized by its name, so the result also holds if an operator has added that CA to ca_file.
func AutoEncrypted(presented []*x509.Certificate) bool {
	return slices.ContainsFunc(presented, func(c *x509.Certificate) bool {
		return strings.HasPrefix(c.Issuer.CommonName, AutoEncryptCA) || strings.HasPrefix(c.Subject.CommonName, AutoEncryptCA)
	})
}

// rejectAutoEncrypted is a VerifyConnection function for peers that must not be client agents.
func rejectAutoEncrypted(state tls.ConnectionState) error {
	if !AutoEncrypted(state.PeerCertificates) {
		return nil
	}
	return &tls.CertificateVerificationError{
		UnverifiedCertificates: state.PeerCertificates,
		Err:                    errors.New("an auto_encrypt certificate identifies only a client agent"),
	}
}

// SetIssued installs the certificate that the servers issued to this agent, and replaces the
// connections to them. Its Leaf must be set. It requires [Config.AutoEncrypt].
func (s *Store) SetIssued(c *tls.Certificate) {
	s.current.Load().issued.certificate.Store(c)
	if redial := s.redial.Load(); redial != nil {
		(*redial)()
	}
}

// Distrusted returns a channel that receives a value when a server does not accept the CA of this
// agent's auto_encrypt certificate. It requires [Config.AutoEncrypt].
func (s *Store) Distrusted() <-chan struct{} { return s.current.Load().issued.distrusted }

// issued holds the certificate that the servers issued to this agent through auto_encrypt. A reload
// of the configuration keeps this certificate.
type issued struct {
	certificate atomic.Pointer[tls.Certificate] // nil until the first one arrives
	distrusted  chan struct{}
}

func (i *issued) get() (*tls.Certificate, error) {
	if c := i.certificate.Load(); c != nil {
		return c, nil
	}
	return nil, errors.New("this agent has no auto_encrypt certificate yet")
}

// presentToServer returns the auto_encrypt certificate for a handshake with a server. It signals
// i.distrusted if the certificate's CA is not among the CAs that the server accepts. A server
// that verifies no certificates lists no CAs.
func (i *issued) presentToServer(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	c, err := i.get()
	if err == nil && len(request.AcceptableCAs) > 0 && !slices.ContainsFunc(request.AcceptableCAs, func(name []byte) bool { return bytes.Equal(name, c.Leaf.RawIssuer) }) {
		loop.Wake(i.distrusted)
	}
	return c, err
}

package rpc

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
)

// Agents that have a gossip key prove it to each other on the server port. The connection uses TLS,
// with the operator's certificates if there are any, and otherwise with a temporary certificate.
// Each side then sends a MAC of the session's exported keying material (RFC 8446 §7.5). That MAC is
// valid for only one session and one direction, so nobody can replay, relay or reflect it.

// keyProof is the MAC with which one side of a connection proves that it has a gossip key.
type keyProof [sha256.Size]byte

// These strings are inputs of a keyProof, and so are part of the wire format.
const (
	exporterLabel = "EXPERIMENTAL muster gossip key"
	derivationUse = "muster server port"
	dialerSide    = "dialer"
	serverSide    = "server"
)

// KeyPolicy says which gossip keys a server accepts, and which callers may omit the proof. It must
// not be modified. A nil KeyPolicy demands no proof.
type KeyPolicy struct {
	// Keys are the installed keys. Removed are keys that no longer admit a new connection, but whose
	// open connections may stay while their agents reconnect.
	Keys, Removed [][]byte
	// UnprovenServers, UnprovenClients and UnprovenDatacenters report whether gossip lists such a
	// member that does not prove the key, as while a cluster turns gossip encryption on. Only then
	// do callers without a proof get the privileges of such a member.
	UnprovenServers, UnprovenClients, UnprovenDatacenters bool
}

// admission is what a [KeyPolicy] allows a caller to be.
type admission uint8

const (
	notAdmitted admission = iota
	admittedAsClient
	// admittedFully lets the caller act as a server, if the TLS settings allow that too.
	admittedFully
)

// admit returns the admission of a caller that requests protocol. key is the key that the caller
// has proven, or nil.
func (p *KeyPolicy) admit(protocol byte, key []byte) admission {
	isKey := func(other []byte) bool { return hmac.Equal(other, key) }
	switch {
	case p == nil, slices.ContainsFunc(p.Keys, isKey), slices.ContainsFunc(p.Removed, isKey):
		return admittedFully
	case key != nil:
	case protocol == protocolRemote:
		if p.UnprovenDatacenters {
			return admittedAsClient
		}
	case p.UnprovenServers:
		return admittedFully
	case p.UnprovenClients && protocol != ProtocolRaft:
		return admittedAsClient
	}
	return notAdmitted
}

// verify returns the installed key with which the dialer of conn has computed the proof in h, and
// the server's own proof of that key. The key is nil if there is no such key.
func (p *KeyPolicy) verify(conn net.Conn, h hello) (key []byte, own keyProof) {
	if p == nil || h.form != formKeyed {
		return nil, own
	}
	for _, key := range p.Keys {
		if want, err := prove(conn, key, dialerSide); err == nil && hmac.Equal(want[:], h.proof[:]) {
			if own, err = prove(conn, key, serverSide); err == nil {
				return key, own
			}
		}
	}
	return nil, own
}

// prove returns the proof of key for one side of a TLS connection.
func prove(conn net.Conn, key []byte, side string) (keyProof, error) {
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return keyProof{}, errors.New("the proof of the gossip key requires TLS")
	}
	state := secure.ConnectionState()
	session, err := state.ExportKeyingMaterial(exporterLabel, []byte(side), sha256.Size)
	if err != nil {
		return keyProof{}, err
	}
	// Gossip uses the key itself for AES, so derive a separate key for the MAC.
	derived, err := hkdf.Key(sha256.New, key, nil, derivationUse, sha256.Size)
	if err != nil {
		return keyProof{}, err
	}
	mac := hmac.New(sha256.New, derived)
	mac.Write(session)
	return keyProof(mac.Sum(nil)), nil
}

// verifyServerProof reads and verifies the proof that follows a server's acceptance of a hello.
func verifyServerProof(conn net.Conn, key []byte) error {
	want, err := prove(conn, key, serverSide)
	if err != nil {
		return err
	}
	var shown keyProof
	if _, err := io.ReadFull(conn, shown[:]); err != nil {
		return fmt.Errorf("%s did not send its proof of the gossip key: %w", conn.RemoteAddr(), err)
	}
	if !hmac.Equal(shown[:], want[:]) {
		return fmt.Errorf("%s sent a wrong proof of the gossip key", conn.RemoteAddr())
	}
	return nil
}

// anonymousTLS returns the configuration of a dialer that has no TLS settings. The proof of the
// gossip key authenticates the server instead of its certificate.
func anonymousTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true}
}

// temporaryName is the common name of a temporary certificate. A dialer that verifies certificates
// recognizes it, and reports [StatusNoTLS].
const temporaryName = "Muster server without cert_file"

// temporaryTLS returns the configuration of a server that has no certificate.
var temporaryTLS = sync.OnceValues(func() (*tls.Config, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: temporaryName}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, err
	}
	own := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, Certificates: []tls.Certificate{own},
		ClientAuth: tls.RequestClientCert, // for [Security.Outgoing]
	}, nil
})

// isTemporaryCertificate reports whether a handshake failed because the server has no certificate.
func isTemporaryCertificate(err error) bool {
	failed, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok && len(failed.UnverifiedCertificates) > 0 && failed.UnverifiedCertificates[0].Subject.CommonName == temporaryName
}

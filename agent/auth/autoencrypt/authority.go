package autoencrypt

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"time"
	"uuid"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/state"
)

// authority is the certificate authority (CA) for auto_encrypt, with its certificate and key
// parsed.
type authority struct {
	root *x509.Certificate
	key  crypto.PrivateKey
}

// generateCA returns the command that stores a new CA.
func generateCA() (*state.CreateCA, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	id, now := uuid.NewV4().String(), time.Now()
	root := &x509.Certificate{
		SerialNumber: big.NewInt(1), // a fixed serial is fine, as the subject is unique
		Subject:      pkix.Name{CommonName: certs.AutoEncryptCA + id},
		URIs:         []*url.URL{{Scheme: "spiffe", Host: id + ".consul"}},
		NotBefore:    now.Add(-backdate),
		NotAfter:     now.AddDate(rootYears, 0, 0),
		KeyUsage:     x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,

		BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	var c state.CreateCA
	c.Certificate, err = x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	if err != nil {
		return nil, err
	}
	c.Key, err = x509.MarshalPKCS8PrivateKey(key)
	return &c, err
}

// parseAuthority parses a stored CA. It requires the name prefix by which [certs.AutoEncrypted]
// recognizes auto_encrypt certificates. Otherwise, a forged snapshot could introduce a CA whose
// certificates are accepted as those of servers.
func parseAuthority(certificate, key []byte) (a authority, err error) {
	if certificate == nil {
		return a, errors.New("the CA does not exist yet: the leader creates it if it sets auto_encrypt.allow_tls and all servers are upgraded")
	}
	a.root, err = x509.ParseCertificate(certificate)
	if err != nil {
		return a, fmt.Errorf("cannot parse the CA certificate: %w", err)
	}
	if !strings.HasPrefix(a.root.Subject.CommonName, certs.AutoEncryptCA) || len(a.root.URIs) != 1 {
		return a, fmt.Errorf("the stored CA %q was not generated for auto_encrypt", a.root.Subject.CommonName)
	}
	a.key, err = x509.ParsePKCS8PrivateKey(key)
	if err != nil {
		return a, fmt.Errorf("cannot parse the CA's private key: %w", err)
	}
	return a, nil
}

// sign issues the certificate for a validated and authorized request. The certificate's subject is
// empty, because the etcd and ZooKeeper front ends derive a client's identity from the subject.
func (a authority) sign(r *request, datacenter string, lifetime time.Duration) ([]byte, error) {
	parsed, _ := x509.ParsePKIXPublicKey(r.PublicKey)
	key, ok := parsed.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("the public key must be an ECDSA P-256 key")
	}
	start := time.Now().Add(-backdate)
	return x509.CreateCertificate(rand.Reader, &x509.Certificate{
		DNSNames:    r.dnsNames(),
		IPAddresses: r.ipAddresses(),
		URIs:        []*url.URL{{Scheme: "spiffe", Host: a.root.URIs[0].Host, Path: r.spiffePath(datacenter)}},
		NotBefore:   start,
		NotAfter:    start.Add(lifetime),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},

		BasicConstraintsValid: true,
	}, a.root, key, a.key)
}

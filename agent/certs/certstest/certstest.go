// Package certstest creates valid and invalid certificates for tests.
package certstest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Pair is a certificate and its private key.
type Pair struct {
	// Cert and Key are the paths of the certificate file and the key file.
	Cert, Key string

	parsed  *x509.Certificate
	private *ecdsa.PrivateKey
}

// Option changes a certificate before it is signed.
type Option func(*x509.Certificate)

// Expired is an [Option] that makes the certificate expire yesterday.
func Expired(c *x509.Certificate) {
	c.NotBefore, c.NotAfter = time.Now().AddDate(-1, 0, 0), time.Now().AddDate(0, 0, -1)
}

// Until returns an [Option] that makes the certificate expire at end.
func Until(end time.Time) Option { return func(c *x509.Certificate) { c.NotAfter = end } }

// NewAuthority creates a self-signed CA with the given common name.
func NewAuthority(t testing.TB, name string, options ...Option) *Pair {
	t.Helper()
	c := template(name)
	c.IsCA, c.KeyUsage = true, x509.KeyUsageCertSign|x509.KeyUsageDigitalSignature
	c.ExtKeyUsage = nil
	return sign(t, c, nil, options)
}

// Issue creates a certificate that p signs. It is valid for the given DNS name, for localhost and
// for 127.0.0.1.
func (p *Pair) Issue(t testing.TB, name string, options ...Option) *Pair {
	t.Helper()
	return sign(t, template(name), p, options)
}

// SelfSigned creates a self-signed certificate for name. It is not a CA certificate.
func SelfSigned(t testing.TB, name string) *Pair {
	t.Helper()
	return sign(t, template(name), nil, nil)
}

// Replace overwrites the certificate file and the key file of files with those of p.
func (p *Pair) Replace(t testing.TB, files *Pair) {
	t.Helper()
	for from, to := range map[string]string{p.Cert: files.Cert, p.Key: files.Key} {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(to, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func template(name string) *x509.Certificate {
	return &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames: []string{name, "localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
}

// sign generates a key, signs the certificate c with authority, and writes both to a temporary
// directory. If authority is nil, the certificate is self-signed.
func sign(t testing.TB, c *x509.Certificate, authority *Pair, options []Option) *Pair {
	t.Helper()
	for _, o := range options {
		o(c)
	}
	fatal := func(err error) {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	fatal(err)
	parent, signer := c, key
	if authority != nil {
		parent, signer = authority.parsed, authority.private
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	fatal(err)
	parsed, err := x509.ParseCertificate(der)
	fatal(err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	fatal(err)
	folder := t.TempDir()
	p := &Pair{Cert: filepath.Join(folder, "cert.pem"), Key: filepath.Join(folder, "key.pem"), parsed: parsed, private: key}
	fatal(os.WriteFile(p.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	fatal(os.WriteFile(p.Key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
	return p
}

// Package issue creates certificate authorities (CAs) and the certificates that
// authenticate agents and the CLI. It works in memory; callers write the files.
package issue

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"time"
)

// DefaultDomain is the default DNS domain of agents.
const DefaultDomain = "consul"

// Pair is a certificate and its private key, both PEM-encoded. They can be written to files, or
// passed to [tls.X509KeyPair].
type Pair struct {
	Certificate, Key []byte
}

// AuthorityOptions describes a new certificate authority (CA). The zero value selects suitable
// defaults.
type AuthorityOptions struct {
	// Domain is the DNS domain of the cluster; empty is [DefaultDomain].
	Domain string
	// Days is the CA's validity period in days. Zero means five years.
	Days int
	// CommonName is the common name of the CA certificate. If it is empty, a name with a random
	// suffix is generated.
	CommonName string
	// Constrained adds X.509 name constraints. The CA's certificates are then valid only for names
	// under Domain, under the domains in Names, and for localhost.
	Constrained bool
	Names       []string
	// ClusterID, if it is not empty, is included in the certificate as the URI
	// spiffe://CLUSTERID.DOMAIN.
	ClusterID string
}

// Authority is a certificate authority (CA) that can issue certificates.
type Authority struct {
	Pair
	certificate *x509.Certificate
	signer      crypto.Signer
}

// NewAuthority creates a self-signed CA with a new private key.
func NewAuthority(options AuthorityOptions) (*Authority, error) {
	domain, err := domainOf(options.Domain)
	if err != nil {
		return nil, err
	}
	options.Days = cmp.Or(options.Days, 5*365)
	begin, end, err := period(options.Days)
	if err != nil {
		return nil, err
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	if options.CommonName == "" {
		// Add a random suffix, because programs distinguish CAs by their name.
		options.CommonName = fmt.Sprintf("Muster Agent CA %x", serial.Bytes()[:8])
	}
	if len(options.CommonName) > maxCommonName {
		return nil, fmt.Errorf("the common name %q has %d bytes, the limit is %d", options.CommonName, len(options.CommonName), maxCommonName)
	}
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: options.CommonName, Organization: []string{"Muster"}},
		NotBefore:             begin,
		NotAfter:              end,
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
	}
	if len(options.Names) > MaxNames {
		return nil, fmt.Errorf("the CA has %d name constraints, the limit is %d", len(options.Names), MaxNames)
	}
	if len(options.Names) > 0 && !options.Constrained {
		return nil, errors.New("additional name constraints require name constraints to be enabled")
	}
	if options.Constrained {
		for _, name := range options.Names {
			if err := checkName(name); err != nil {
				return nil, err
			}
		}
		template.PermittedDNSDomainsCritical = true
		template.PermittedDNSDomains = append([]string{domain, "localhost"}, options.Names...)
	}
	if options.ClusterID != "" {
		if err := checkName(options.ClusterID); err != nil {
			return nil, fmt.Errorf("cluster ID: %w", err)
		}
		template.URIs = []*url.URL{{Scheme: "spiffe", Host: options.ClusterID + "." + domain}}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	pair, err := sign(template, template, key, key)
	if err != nil {
		return nil, err
	}
	return ReadAuthority(pair)
}

// ReadAuthority loads an existing CA from its certificate and private key.
func ReadAuthority(pair Pair) (*Authority, error) {
	both, err := tls.X509KeyPair(decodeText(pair.Certificate), decodeText(pair.Key))
	if err != nil {
		return nil, err
	}
	signer, ok := both.PrivateKey.(crypto.Signer)
	switch {
	case !ok:
		return nil, errors.New("the key cannot sign")
	case !both.Leaf.BasicConstraintsValid || !both.Leaf.IsCA:
		return nil, fmt.Errorf("the certificate of %q is not a CA certificate", both.Leaf.Subject.CommonName)
	}
	return &Authority{Pair: pair, certificate: both.Leaf, signer: signer}, nil
}

// End returns when the CA certificate expires. No certificate that the CA issues is valid for
// longer.
func (a *Authority) End() time.Time { return a.certificate.NotAfter }

// sign creates a certificate for key from template, and returns both in PEM. parent is the issuer's
// certificate, and signer is the issuer's private key.
func sign(template, parent *x509.Certificate, key *ecdsa.PrivateKey, signer crypto.Signer) (Pair, error) {
	certificate, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return Pair{}, err
	}
	private, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		return Pair{}, err
	}
	return Pair{
		Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		Key:         pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: private}),
	}, nil
}

func newSerial() (*big.Int, error) {
	// Set the highest bit, so that all serial numbers have the same length.
	top := new(big.Int).Lsh(big.NewInt(1), serialBits-1)
	serial, err := rand.Int(rand.Reader, top)
	if err != nil {
		return nil, err
	}
	return serial.Add(serial, top), nil
}

// period returns the validity period of a certificate that is issued now for the given number of
// days.
func period(days int) (begin, end time.Time, err error) {
	if days < 1 || days > MaxDays {
		return begin, end, fmt.Errorf("invalid validity period of %d days: it must be 1 to %d", days, MaxDays)
	}
	now := time.Now().UTC()
	return now.Add(-backdate), now.AddDate(0, 0, days), nil
}

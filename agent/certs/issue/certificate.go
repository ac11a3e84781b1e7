package issue

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"strings"
	"time"
)

// Role is the kind of holder that a certificate is for. It is the first label of the certificate's
// name, as in server.dc1.consul.
type Role string

const (
	// Server is the role of a server agent. Other agents recognize a server only by the name
	// server.DC.DOMAIN in its certificate.
	Server Role = "server"
	// Client is the role of a client agent, which uses its certificate to authenticate to servers
	// and to serve HTTPS.
	Client Role = "client"
	// CommandLine is the role of a user or program that sends requests to agents.
	CommandLine Role = "cli"
)

// Request describes a certificate.
type Request struct {
	Role Role
	// Datacenter is the agent's datacenter. It defaults to "dc1".
	Datacenter string
	// Domain is the DNS domain of the cluster; empty is [DefaultDomain].
	Domain string
	// Node is the node name of a server, and may be empty. If it is set, the certificate is also
	// valid for NODE.server.DC.DOMAIN.
	Node string
	// Days is the validity period in days. Zero means one year. The period is shortened if the CA
	// expires earlier.
	Days int
	// DNSNames and Addresses are additional subject alternative names.
	DNSNames  []string
	Addresses []net.IP
}

// Issue creates a private key, and a certificate for it that is signed by the CA.
func (a *Authority) Issue(request Request) (Pair, error) {
	template, err := request.template()
	if err != nil {
		return Pair{}, err
	}
	return a.issue(template)
}

func (a *Authority) issue(template *x509.Certificate) (Pair, error) {
	if template.NotAfter.After(a.End()) {
		template.NotAfter = a.End()
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	pair, err := sign(template, a.certificate, key, a.signer)
	if err != nil {
		return Pair{}, err
	}
	return pair, a.verify(pair)
}

// SelfSigned creates a private key, and a certificate for it that needs no CA. The certificate is
// valid from 1970 on, so that a host with a wrong clock accepts it.
func SelfSigned(request Request) (Pair, error) {
	template, err := request.template()
	if err != nil {
		return Pair{}, err
	}
	template.NotBefore = time.Unix(0, 0)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	return sign(template, template, key, key)
}

// Renew issues a new certificate with a new private key, for the same names as certificate. The old
// certificate must have been signed by this CA.
func (a *Authority) Renew(certificate []byte, days int) (Pair, error) {
	return a.Reissue(certificate, a, days)
}

// Reissue is like [Authority.Renew], but also accepts a certificate that the previous CA signed.
func (a *Authority) Reissue(certificate []byte, previous *Authority, days int) (Pair, error) {
	old, err := parse(certificate)
	if err != nil {
		return Pair{}, err
	}
	if err := old.CheckSignatureFrom(a.certificate); err != nil && old.CheckSignatureFrom(previous.certificate) != nil {
		return Pair{}, fmt.Errorf("the certificate was not issued by this CA: %w", err)
	}
	template := &x509.Certificate{
		Subject: old.Subject, BasicConstraintsValid: true, KeyUsage: old.KeyUsage, ExtKeyUsage: old.ExtKeyUsage,
		DNSNames: old.DNSNames, IPAddresses: old.IPAddresses,
	}
	template.SerialNumber, err = newSerial()
	if err != nil {
		return Pair{}, err
	}
	template.NotBefore, template.NotAfter, err = period(days)
	if err != nil {
		return Pair{}, err
	}
	return a.issue(template)
}

// verify checks a newly issued certificate against the CA. It detects a violated name constraint or
// an expired CA now, rather than at the first connection.
func (a *Authority) verify(pair Pair) error {
	certificate, err := parse(pair.Certificate)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AddCert(a.certificate)
	_, err = certificate.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	if err != nil {
		return fmt.Errorf("the certificate would fail verification against this CA: %w", err)
	}
	return nil
}

// template validates the request, and converts it to an X.509 certificate template.
func (r Request) template() (*x509.Certificate, error) {
	domain, err := domainOf(r.Domain)
	if err != nil {
		return nil, err
	}
	r.Datacenter = cmp.Or(r.Datacenter, "dc1")
	r.Days = cmp.Or(r.Days, 365)
	begin, end, err := period(r.Days)
	if err != nil {
		return nil, err
	}
	if count := len(r.DNSNames) + len(r.Addresses); count > MaxNames {
		return nil, fmt.Errorf("the certificate has %d names and addresses, the limit is %d", count, MaxNames)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	name := strings.Join([]string{string(r.Role), r.Datacenter, domain}, ".")
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             begin,
		NotAfter:              end,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:              []string{name, "localhost"},
		IPAddresses:           append([]net.IP{net.IPv4(127, 0, 0, 1)}, r.Addresses...),
	}
	switch r.Role {
	case Server, Client:
	case CommandLine:
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		template.IPAddresses = r.Addresses
	default:
		return nil, fmt.Errorf("unknown certificate role %q: use server, client or cli", r.Role)
	}
	if r.Node != "" {
		if r.Role != Server {
			return nil, fmt.Errorf("cannot include node %q in a %s certificate: only server certificates have a node name", r.Node, r.Role)
		}
		template.DNSNames = append(template.DNSNames, r.Node+"."+name)
	}
	template.DNSNames = append(template.DNSNames, r.DNSNames...)
	for _, name := range template.DNSNames {
		if err := checkName(name); err != nil {
			return nil, err
		}
	}
	if len(name) > maxCommonName {
		// The full name is too long for a common name. It is still among the DNS names, which are
		// what TLS clients verify.
		template.Subject.CommonName = string(r.Role)
	}
	return template, nil
}

package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/muster-sd/muster/internal/incident"
)

// Explain wraps a TLS handshake error in a message that tells the operator what is wrong. It
// returns errors that it does not recognize unchanged.
func Explain(err error) error {
	if refused, ok := errors.AsType[*tls.CertificateVerificationError](err); ok && len(refused.UnverifiedCertificates) > 0 {
		c := refused.UnverifiedCertificates[0]
		return &explained{fmt.Sprintf("the certificate %s is refused: %s", nameOf(c), reason(c, refused.Err)), err}
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return incident.TLSMismatch.Mark(&explained{"the peer does not use TLS", err})
	}
	for _, known := range []struct {
		kind        incident.Kind
		part, words string
	}{
		{incident.TLSMismatch, "remote error: tls: certificate required", "the peer requires a client certificate (verify_incoming), but none was presented"},
		{incident.TLSExpired, "remote error: tls: expired certificate", "the peer rejected the certificate as expired or not yet valid"},
		{incident.TLSUntrusted, "remote error: tls: unknown certificate authority", "the peer rejected the certificate because it does not trust its CA"},
		{incident.TLSRejected, "remote error: tls: bad certificate", "the peer rejected the certificate"},
		{incident.TLSMismatch, "remote error: tls: protocol version not supported", "the peer rejected the TLS version (tls_min_version)"},
		{incident.TLSMismatch, "client didn't provide a certificate", "the client presented no certificate, but verify_incoming requires one"},
		{incident.TLSMismatch, "offered only unsupported versions", "the peer supports only TLS versions older than tls_min_version"},
		{incident.TLSMismatch, "selected unsupported protocol version", "the peer supports only TLS versions older than tls_min_version"},
	} {
		if strings.Contains(err.Error(), known.part) {
			return known.kind.Mark(&explained{known.words, err})
		}
	}
	return err
}

// Explained reports whether [Explain] has reworded err. Such an error will persist until an
// operator changes something, so retrying does not help.
func Explained(err error) bool {
	_, ok := errors.AsType[*explained](err)
	return ok
}

// explained wraps a TLS error with a clearer message.
type explained struct {
	text  string
	cause error
}

// Error returns the clearer message.
func (e *explained) Error() string { return e.text }

// Unwrap returns the original error.
func (e *explained) Unwrap() error { return e.cause }

// nameOf identifies a certificate by its name and issuer, for use in an error message.
func nameOf(c *x509.Certificate) string {
	name := c.Subject.CommonName
	if name == "" && len(c.DNSNames) > 0 {
		name = c.DNSNames[0]
	}
	return fmt.Sprintf("of %.100q, issued by %.100q,", name, c.Issuer.CommonName)
}

func reason(c *x509.Certificate, err error) string {
	invalid, _ := errors.AsType[x509.CertificateInvalidError](err)
	_, unknown := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case invalid.Cert != nil && invalid.Reason == x509.Expired && time.Now().Before(invalid.Cert.NotBefore):
		return "it is not valid before " + day(invalid.Cert.NotBefore) + ": check the system clocks"
	case invalid.Cert != nil && invalid.Reason == x509.Expired:
		return "it expired on " + day(invalid.Cert.NotAfter)
	case unknown && c.CheckSignatureFrom(c) == nil, unknown && c.Issuer.String() == c.Subject.String():
		return "it is self-signed, not signed by a trusted CA (ca_file)"
	case unknown:
		return "it is not signed by a trusted CA (ca_file)"
	}
	return strings.TrimPrefix(err.Error(), "x509: ")
}

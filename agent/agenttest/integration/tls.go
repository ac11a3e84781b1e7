package integration

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"testing"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/certs/certstest"
)

// ClientTLS returns a configuration that trusts ca, and presents the certificate own unless it is nil.
func ClientTLS(t *testing.T, ca, own *certstest.Pair) *tls.Config {
	t.Helper()
	text, err := os.ReadFile(ca.Cert)
	if err != nil {
		t.Fatal(err)
	}
	c := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS10, ServerName: "server.dc1.consul"}
	c.RootCAs.AppendCertsFromPEM(text)
	if own != nil {
		pair, err := certs.ReadCertificate(own.Cert, own.Key)
		if err != nil {
			t.Fatal(err)
		}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
	}
	return c
}

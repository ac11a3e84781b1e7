package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/internal/sys/errno"
)

func TestDialErrorsAreClassifiedByType(t *testing.T) {
	certificate := &x509.Certificate{Issuer: pkix.Name{CommonName: "Example WAN CA"}}
	rejected := func(err error) error {
		return certs.Explain(&tls.CertificateVerificationError{UnverifiedCertificates: []*x509.Certificate{certificate}, Err: err})
	}
	for _, c := range []struct {
		err  error
		want cause
	}{
		{rejected(x509.UnknownAuthorityError{}), untrusted},
		{rejected(x509.CertificateInvalidError{Cert: certificate, Reason: x509.Expired}), expired},
		{rejected(x509.HostnameError{Certificate: certificate, Host: "a"}), wrongName},
		{&rpc.HandshakeError{Status: rpc.StatusWrongTarget, HaveID: "expired"}, otherServer},
		{&rpc.HandshakeError{Status: rpc.StatusTLSOnly}, tlsMismatch},
		{fmt.Errorf("server certificate-1: %w", errno.Refused), noListener},
		{&rpc.HandshakeError{Status: rpc.StatusTooMany}, tooMany},
		{fmt.Errorf("server expired-1: %w", certs.Explain(errors.New("remote error: tls: unknown certificate authority"))), untrusted},
		{errors.New("connection refused"), noListener},
		{errors.New("dial tcp 192.0.2.1:8300: connectex: No connection could be made because the target machine actively refused it."), noListener},
	} {
		if got := (Link{RPC: c.err.Error(), Dial: dialFaultOf(c.err)}).rpcCause(); got != c.want {
			t.Errorf("%v: got %q, want %q", c.err, got.text, c.want.text)
		}
	}
}

func TestNamesInSettingsAreNotSearched(t *testing.T) {
	for text, want := range map[string]bool{"http://127.example.com:2379": false, "http://[::1]:2379": true, "http://localhost:2379": true} {
		if isLocalURL(text) != want {
			t.Errorf("%s: want local = %t", text, want)
		}
	}
}

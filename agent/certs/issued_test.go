package certs

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
)

func TestDistrust(t *testing.T) {
	for name, c := range map[string]struct {
		accepted [][]byte
		want     int
	}{
		"the agent's CA":  {[][]byte{[]byte("other"), []byte("ca")}, 0},
		"another CA":      {[][]byte{[]byte("other")}, 1},
		"no verification": {nil, 0},
	} {
		i := &issued{distrusted: make(chan struct{}, 1)}
		i.certificate.Store(&tls.Certificate{Leaf: &x509.Certificate{RawIssuer: []byte("ca")}})
		if _, err := i.presentToServer(&tls.CertificateRequestInfo{AcceptableCAs: c.accepted}); err != nil || len(i.distrusted) != c.want {
			t.Errorf("%s: got %d signals and %v, want %d", name, len(i.distrusted), err, c.want)
		}
	}
}

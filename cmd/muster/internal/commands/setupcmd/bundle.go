package setupcmd

import (
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/text/charset"
)

// bundle holds the certificates of a CA file, each as canonical PEM text.
type bundle []string

func parseBundle(text []byte) (b bundle) {
	if decoded, err := charset.Decode(text); err == nil {
		text = decoded
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			b = append(b, string(pem.EncodeToMemory(block)))
		}
	}
	return b
}

func (b bundle) has(certificate string) bool { return slices.Contains(b, certificate) }

func (b bundle) without(other bundle) bundle { return slices.DeleteFunc(slices.Clone(b), other.has) }

func (b bundle) text() []byte { return []byte(strings.Join(b, "")) }

// signed reports whether a CA in b has signed any certificate in chain. It ignores expiry dates.
func (b bundle) signed(chain bundle) bool {
	for _, certificate := range chain.certificates() {
		if slices.ContainsFunc(b.certificates(), func(ca *x509.Certificate) bool { return certificate.CheckSignatureFrom(ca) == nil }) {
			return true
		}
	}
	return false
}

func (b bundle) certificates() (valid []*x509.Certificate) {
	for _, text := range b {
		block, _ := pem.Decode([]byte(text))
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			valid = append(valid, certificate)
		}
	}
	return valid
}

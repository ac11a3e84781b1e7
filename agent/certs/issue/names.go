package issue

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/muster-sd/muster/internal/text/charset"
)

// domainOf validates a DNS domain, and returns it without a trailing dot. An empty domain yields
// [DefaultDomain].
func domainOf(domain string) (string, error) {
	if domain == "" {
		return DefaultDomain, nil
	}
	domain = strings.TrimSuffix(domain, ".")
	return domain, checkName(domain)
}

// checkName returns an error if name is not a valid DNS name for a certificate. The first label may
// be the wildcard "*". Underscores are allowed, because node and datacenter names may contain them.
func checkName(name string) error {
	if len(name) > maxName {
		return fmt.Errorf("the DNS name %q has %d bytes, the limit is %d", name, len(name), maxName)
	}
	for i, label := range strings.Split(name, ".") {
		switch {
		case label == "*" && i == 0 && label != name:
		case label == "":
			return fmt.Errorf("%q is not a valid DNS name: it has an empty label", name)
		case len(label) > maxLabel:
			return fmt.Errorf("%q is not a valid DNS name: %q has %d characters, the limit is %d", name, label, len(label), maxLabel)
		case strings.Trim(label, "-") != label || strings.ContainsFunc(label, foreign):
			return fmt.Errorf("%q is not a valid DNS name: %q may have letters, digits, underscores and interior hyphens only", name, label)
		}
	}
	return nil
}

func foreign(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '-' && r != '_'
}

func parse(text []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(decodeText(text))
	if block == nil {
		return nil, errors.New("no certificate in PEM format")
	}
	return x509.ParseCertificate(block.Bytes)
}

// decodeText converts PEM text that an editor saved with a byte-order mark or as UTF-16.
// Other encodings are returned unchanged: they can only occur outside the PEM blocks.
func decodeText(text []byte) []byte {
	if decoded, err := charset.Decode(text); err == nil {
		return decoded
	}
	return text
}

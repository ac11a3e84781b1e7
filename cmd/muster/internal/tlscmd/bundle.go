package tlscmd

import (
	"encoding/pem"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/charset"
)

// bundle is the certificates of a CA file, each in canonical PEM.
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

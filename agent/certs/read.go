package certs

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/muster-sd/muster/internal/text/charset"
)

// blocks holds the text of a PEM file (RFC 7468), its certificates, and the number of its private
// keys.
type blocks struct {
	text         []byte
	certificates [][]byte
	keys         int
	encrypted    bool // a key needs a password
}

func readBlocks(path string) (blocks, error) {
	var b blocks
	f, err := os.Open(path)
	if err != nil {
		return b, err
	}
	defer f.Close()
	b.text, err = io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return b, err
	}
	if len(b.text) > maxFileBytes {
		return b, fmt.Errorf("%s exceeds the limit of %d bytes for a PEM file", path, maxFileBytes)
	}
	b.text = normalize(b.text)
	for rest := b.text; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return b, nil
		}
		switch {
		case block.Type == "CERTIFICATE":
			b.certificates = append(b.certificates, block.Bytes)
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			b.keys++
			b.encrypted = b.encrypted || strings.HasPrefix(block.Type, "ENCRYPTED") || block.Headers["DEK-Info"] != ""
		}
	}
}

// ReadCertificate reads a certificate, followed by any intermediate CA certificates, and its
// private key. certFile and keyFile may be the same file.
func ReadCertificate(certFile, keyFile string) (*tls.Certificate, error) {
	cert, err := readBlocks(certFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the certificate: %w", err)
	}
	switch {
	case len(cert.certificates) == 0 && cert.keys > 0:
		return nil, fmt.Errorf("%s contains a private key instead of a certificate", certFile)
	case len(cert.certificates) == 0:
		return nil, fmt.Errorf("%s has no certificate in PEM format", certFile)
	}
	key, err := readBlocks(keyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot read the private key of the certificate: %w", err)
	}
	switch {
	case key.keys == 0 && len(key.certificates) > 0:
		return nil, fmt.Errorf("%s contains a certificate instead of a private key", keyFile)
	case key.keys == 0:
		return nil, fmt.Errorf("%s has no private key in PEM format", keyFile)
	case key.encrypted:
		return nil, fmt.Errorf("the private key in %s is encrypted, which is not supported; store it without a passphrase", keyFile)
	}
	pair, err := tls.X509KeyPair(cert.text, key.text)
	switch {
	case err != nil && strings.Contains(err.Error(), "does not match"):
		return nil, fmt.Errorf("the private key in %s does not match the certificate in %s", keyFile, certFile)
	case err != nil:
		return nil, fmt.Errorf("cannot use the certificate in %s with the private key in %s: %w", certFile, keyFile, err)
	}
	return &pair, nil
}

// normalize converts PEM text to UTF-8 with Unix line endings and removes byte-order
// marks, which a concatenated bundle can have before every block.
func normalize(text []byte) []byte {
	// Text outside the blocks may be in any encoding, so a decoding error is not fatal.
	if decoded, err := charset.Decode(text); err == nil {
		text = decoded
	}
	return bytes.ReplaceAll(text, []byte("\uFEFF"), nil)
}

package api

import (
	"crypto/ecdsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/catalog"
)

type caRootList struct {
	ActiveRootID string
	TrustDomain  string
	Roots        []caRoot
}

type caRoot struct {
	ID                  string
	Name                string
	SerialNumber        uint64
	SigningKeyID        string
	ExternalTrustDomain string
	NotBefore           time.Time
	NotAfter            time.Time
	RootCert            string
	IntermediateCerts   []string
	Active              bool
	PrivateKeyType      string
	PrivateKeyBits      int
	CreateIndex         uint64
	ModifyIndex         uint64
}

// caRoots returns the root certificate of the certificate authority that issues TLS certificates
// for auto_encrypt.
func caRoots(c *call) (any, error) {
	asPEM := false
	if text := c.value("pem"); text != "" {
		var err error
		if asPEM, err = strconv.ParseBool(text); err != nil {
			return nil, badRequest("Invalid value for pem: %.40q. It must be true or false", text)
		}
	}
	o, err := c.readOptions()
	if err != nil {
		return nil, err
	}
	root, meta, err := read[*catalog.CARoot](c, o, &catalog.CARootQuery{})
	if err != nil {
		return nil, err
	}
	if root == nil {
		return connectDisabled(c)
	}
	c.setMeta(meta, true)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})
	if !asPEM {
		return describeRoot(root, string(text))
	}
	c.w.Header().Set("Content-Type", "application/pem-certificate-chain")
	c.h.writeBody(c, http.StatusOK, text)
	return streamed{}, nil
}

func describeRoot(root *catalog.CARoot, text string) (*caRootList, error) {
	cert, err := x509.ParseCertificate(root.Certificate)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the CA certificate: %w", err)
	}
	key, ok := cert.PublicKey.(*ecdsa.PublicKey)
	if !ok || len(cert.URIs) == 0 {
		return nil, errors.New("the CA certificate has no ECDSA key or no trust domain")
	}
	fingerprint, domain := sha1.Sum(cert.Raw), cert.URIs[0].Host
	id := colonHex(fingerprint[:])
	return &caRootList{ActiveRootID: id, TrustDomain: domain, Roots: []caRoot{{
		ID: id, Name: cert.Subject.CommonName, SerialNumber: cert.SerialNumber.Uint64(), SigningKeyID: colonHex(cert.SubjectKeyId),
		ExternalTrustDomain: strings.TrimSuffix(domain, ".consul"), NotBefore: cert.NotBefore, NotAfter: cert.NotAfter,
		RootCert: text, Active: true, PrivateKeyType: "ec", PrivateKeyBits: key.Params().BitSize,
		CreateIndex: root.Index, ModifyIndex: root.Index,
	}}}, nil
}

func colonHex(b []byte) string { return strings.ReplaceAll(fmt.Sprintf("% x", b), " ", ":") }

package certs

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"
)

// findOwnExpiries sets m.ownExpiries from the agent's certificate, and from the CA certificate that
// expires first in its chain. It builds the chain from CertFile and the trusted CAs.
func (m *material) findOwnExpiries() {
	candidates := slices.Clone(m.trusted)
	for _, der := range m.own.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil { // peers would reject an unparsable one at once
			candidates = append(candidates, c)
		}
	}
	m.ownExpiries = []Expiring{{File: m.CertFile, At: m.own.Leaf.NotAfter}}
	if c := weakestIssuer(m.own.Leaf, candidates); c != nil && slices.Contains(m.trusted, c) {
		m.ownExpiries = append(m.ownExpiries, Expiring{File: cmp.Or(m.CAFile, m.CAPath), CA: true, At: c.NotAfter})
	} else if c != nil {
		m.ownExpiries = append(m.ownExpiries, Expiring{File: m.CertFile, Issuer: c.Subject.String(), At: c.NotAfter})
	}
}

// weakestIssuer returns the CA certificate that expires first in the longest-lived chain of c. It
// returns nil if c is a root or its issuer is unknown.
//
// Only the longest-lived chain matters, because peers accept any valid chain. A renewed or
// cross-signed CA certificate therefore supersedes an old one. An unrelated certificate in a bundle
// has no effect on the result.
func weakestIssuer(c *x509.Certificate, candidates []*x509.Certificate) (weakest *x509.Certificate) {
	if signed(c, c) {
		return nil
	}
	for _, issuer := range candidates {
		if !signed(issuer, c) {
			continue
		}
		// Remove the issuer from the candidates, because CAs that sign each other would cause
		// endless recursion.
		first, others := issuer, slices.DeleteFunc(slices.Clone(candidates), issuer.Equal)
		if above := weakestIssuer(issuer, others); above != nil && above.NotAfter.Before(first.NotAfter) {
			first = above
		}
		if weakest == nil || first.NotAfter.After(weakest.NotAfter) {
			weakest = first
		}
	}
	return weakest
}

func signed(issuer, c *x509.Certificate) bool {
	return bytes.Equal(issuer.RawSubject, c.RawIssuer) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// expiries returns when the agent's certificate, its chain and the last trusted CA expire.
func (m *material) expiries() []Expiring {
	all := slices.Clone(m.ownExpiries)
	if at := m.lastAuthority(); !at.IsZero() {
		all = append(all, Expiring{File: cmp.Or(m.CAFile, m.CAPath), CA: true, At: at})
	}
	return all
}

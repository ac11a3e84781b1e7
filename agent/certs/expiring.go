package certs

import (
	"cmp"
	"slices"
	"time"
)

// Expiring is a certificate that has expired or will soon.
type Expiring struct {
	// File is empty for the certificate from auto_encrypt.
	File string
	CA   bool
	At   time.Time
}

// Expiring returns the certificates in use that need renewal.
func (s *Store) Expiring() []Expiring {
	h := s.current.Load()
	var out []Expiring
	add := func(e Expiring, within time.Duration) {
		if time.Until(e.At) < within && !slices.ContainsFunc(out, func(o Expiring) bool { return o.File == e.File && o.CA == e.CA }) {
			out = append(out, e)
		}
	}
	for _, m := range h.all() {
		if m.own != nil {
			add(Expiring{File: m.CertFile, At: m.own.Leaf.NotAfter}, warnBefore)
		}
		if at := m.lastAuthority(); !at.IsZero() {
			add(Expiring{File: cmp.Or(m.CAFile, m.CAPath), CA: true, At: at}, warnBefore)
		}
	}
	if h.issued != nil {
		if c := h.issued.certificate.Load(); c != nil { // renewed long before its last twentieth
			add(Expiring{At: c.Leaf.NotAfter}, c.Leaf.NotAfter.Sub(c.Leaf.NotBefore)/20)
		}
	}
	return out
}

package certs

import (
	"slices"
	"time"
)

// Expiring is a certificate that has expired or will soon.
type Expiring struct {
	// File is empty for the certificate from auto_encrypt.
	File string
	CA   bool
	At   time.Time
	// Issuer is the subject of a CA certificate that follows the agent's own in File.
	Issuer string `json:",omitempty"`
}

// Expiring returns the certificates in use that need renewal.
func (s *Store) Expiring() []Expiring {
	h := s.current.Load()
	var out []Expiring
	add := func(e Expiring, within time.Duration) {
		if time.Until(e.At) < within && !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	for _, m := range h.all() {
		for _, e := range m.expiries() {
			add(e, warnBefore)
		}
	}
	if h.issued != nil {
		if c := h.issued.certificate.Load(); c != nil { // renewed long before its last twentieth
			add(Expiring{At: c.Leaf.NotAfter}, c.Leaf.NotAfter.Sub(c.Leaf.NotBefore)/20)
		}
	}
	return out
}

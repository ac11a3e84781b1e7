package certs

import (
	"slices"
	"time"
)

// Expiring is a certificate that has expired or will soon.
type Expiring struct {
	// File is the path of the file that holds the certificate. It is empty for the certificate from
	// auto_encrypt.
	File string
	CA   bool
	At   time.Time
	// Issuer is the subject of the expiring certificate, if that is a CA certificate bundled with
	// the agent's own certificate in File. Otherwise it is empty.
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
		// An auto_encrypt certificate is normally renewed long before the last twentieth of its
		// lifetime. Report it only if it gets that far.
		if c := h.issued.certificate.Load(); c != nil {
			add(Expiring{At: c.Leaf.NotAfter}, c.Leaf.NotAfter.Sub(c.Leaf.NotBefore)/20)
		}
	}
	return out
}

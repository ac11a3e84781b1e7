package certs

import (
	"cmp"
	"crypto/sha256"
)

// CheckFiles returns the error with which reading the files again would fail.
func (s *Store) CheckFiles() error {
	h := s.current.Load()
	_, err := read(h.config, h)
	return err
}

// Source is a file or directory of certificates.
type Source struct {
	Path string
	CA   bool
}

// Digests identifies the certificates in use.
func (s *Store) Digests() map[Source][sha256.Size]byte {
	digests := map[Source][sha256.Size]byte{}
	h := s.current.Load()
	for _, m := range h.all() {
		if m != &h.internal && m.server == nil {
			continue // unused, and not reloaded
		}
		var own, trusted []byte
		if m.own != nil {
			for _, der := range m.own.Certificate {
				own = append(own, der...)
			}
		}
		for _, c := range m.trusted {
			trusted = append(trusted, c.Raw...)
		}
		digests[Source{m.CertFile, false}] = sha256.Sum256(own)
		digests[Source{cmp.Or(m.CAFile, m.CAPath), true}] = sha256.Sum256(trusted)
	}
	return digests
}

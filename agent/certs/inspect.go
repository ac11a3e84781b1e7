package certs

import (
	"cmp"
	"crypto/sha256"
)

// CheckFiles reads the certificate files again without applying them. It returns the error with
// which a reload would fail, or nil.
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

// Digests returns a SHA-256 digest of the certificates in use, for each file or directory that they
// came from.
func (s *Store) Digests() map[Source][sha256.Size]byte {
	digests := map[Source][sha256.Size]byte{}
	h := s.current.Load()
	for _, m := range h.all() {
		if m != &h.internal && m.server == nil {
			continue // no listener uses these certificates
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

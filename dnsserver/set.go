package dnsserver

import (
	"net/netip"
	"slices"
)

// smallSet is the largest size at which a set uses linear search.
const smallSet = 16

// set is a reusable set that needs no map while it is small.
type set[K comparable] struct {
	few  []K
	many map[K]struct{}
}

// add adds a member and reports whether it is new.
func (s *set[K]) add(key K) bool {
	if len(s.many) == 0 {
		if slices.Contains(s.few, key) {
			return false
		}
		if len(s.few) < smallSet {
			s.few = append(s.few, key)
			return true
		}
		if s.many == nil {
			s.many = make(map[K]struct{}, 4*smallSet)
		}
		for _, k := range s.few {
			s.many[k] = struct{}{}
		}
	}
	before := len(s.many)
	s.many[key] = struct{}{}
	return len(s.many) > before
}

// reset removes all members.
func (s *set[K]) reset() {
	clear(s.few)
	s.few = s.few[:0]
	clear(s.many)
}

// addressSet returns an empty set of IP addresses.
func (m *buffers) addressSet() *set[netip.Addr] {
	m.seenAddresses.reset()
	return &m.seenAddresses
}

// serviceSet returns an empty set of SRV records.
func (m *buffers) serviceSet() *set[serviceKey] {
	m.seenServices.reset()
	return &m.seenServices
}

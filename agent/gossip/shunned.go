package gossip

import (
	"net/netip"
	"sync"
	"time"
)

// blocklist are addresses that nothing goes to and whose packets are dropped, each for a
// while: those of members that memberlist is to give up.
type blocklist struct {
	mu    sync.Mutex
	until map[netip.AddrPort]time.Time
}

// add shuns an address.
func (s *blocklist) add(at netip.AddrPort, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == nil || len(s.until) >= maxMembers {
		s.until = map[netip.AddrPort]time.Time{}
	}
	s.until[at] = until
}

// unblock undoes that: a member of this cluster may come to be at the address.
func (s *blocklist) unblock(at netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.until, at)
}

// clear forgives all.
func (s *blocklist) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.until)
}

// has reports whether an address is shunned.
func (s *blocklist) has(at netip.AddrPort) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	until, ok := s.until[at]
	if ok && time.Now().After(until) {
		delete(s.until, at)
		ok = false
	}
	return ok
}

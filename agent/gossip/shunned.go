package gossip

import (
	"net/netip"
	"sync"
	"time"
)

// blocklist is a set of gossip addresses, each with an expiry time. The transport sends no packets
// to a blocked address and drops packets from it, which makes memberlist declare the member dead.
type blocklist struct {
	mu    sync.Mutex
	until map[netip.AddrPort]time.Time
}

// add blocks an address until the given time.
func (s *blocklist) add(at netip.AddrPort, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == nil || len(s.until) >= maxMembers {
		s.until = map[netip.AddrPort]time.Time{}
	}
	s.until[at] = until
}

// unblock removes an address from the list, for example because a member of this cluster now uses
// it.
func (s *blocklist) unblock(at netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.until, at)
}

// clear unblocks all addresses.
func (s *blocklist) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.until)
}

// has reports whether an address is blocked.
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

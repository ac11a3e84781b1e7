package membership

import (
	"net/netip"
	"slices"

	"github.com/muster-sd/muster/agent/gossip"
)

// HasServerAt reports whether any known server advertises the IP address addr.
func (m *Members) HasServerAt(addr netip.Addr) bool {
	return slices.ContainsFunc(m.Pool.Servers(), func(s gossip.Member) bool { return s.Addr == addr })
}

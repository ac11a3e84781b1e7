package gossip

import (
	"net/netip"
	"time"
)

// Location says at which of two addresses a member's agent runs; see [Pool.Locate].
type Location int

const (
	// Nowhere means that the agent has responded at neither address.
	Nowhere Location = iota
	// AtListedAddress means that the agent responds at the address in the member's entry.
	AtListedAddress
	// AtOtherAddress means that the agent responds only at the other address.
	AtOtherAddress
)

// Locate pings a member at its listed address, and if that is silent, at the address other with the
// same port. memberlist keeps listing the former address of an agent that has moved, until it has
// declared that address dead. Once it has, Locate starts a state exchange with the agent, which
// updates the entry.
//
// Only this agent's own pings count, because another server may already know the new address. A
// member that failed more than rejoinTime ago is unable to rejoin, and is not pinged.
func (p *Pool) Locate(m *Member, other netip.Addr) Location {
	if m.Status == Failed && time.Since(m.Since) >= rejoinTime {
		return Nowhere
	}
	if p.ping(m.Name, m.AddrPort()) {
		return AtListedAddress
	}
	c := candidate{name: m.Name, at: netip.AddrPortFrom(other, m.Port)}
	if p.roundTrip(c.at) == 0 { // an agent that has moved is probably as far away as before
		p.noteRoundTrip(c.at, p.roundTrip(m.AddrPort()))
	}
	responds := p.respondsToPing(c)
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	r := p.table.records[m.Name]
	switch {
	case r == nil:
		return Nowhere
	case r.addr == other: // gossip has reported the move during the pings
		return AtOtherAddress
	case !responds:
		return Nowhere
	}
	if !r.listedAlive && !p.table.leaving {
		p.verifying.run(r.key(), func() {
			if err := p.exchange(c.at); err != nil {
				p.logger.Debug("cannot exchange state with a member at its new address", "member", c.name, "address", c.at, "error", err)
			}
		})
	}
	return AtOtherAddress
}

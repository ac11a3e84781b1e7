package gossip

import (
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// Process identifies one run of an agent.
type Process struct {
	Name    string
	Address netip.AddrPort
	// Incarnation is a random number that the agent chooses at its start.
	Incarnation uint64
}

// Process returns the identity of this run of the agent.
func (p *Pool) Process() Process { return Process{p.self.name, p.self.at, p.self.incarnation} }

// ListedElsewhere reports whether other members list this agent's node at another address. The
// agent has then either moved, or is a clone.
func (p *Pool) ListedElsewhere() bool {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	return p.rejoiner.reasserted || time.Now().Before(p.rejoiner.reassertUntil) || p.joiner.refused != nil
}

// FindOriginal returns the address at which this agent lists the name of a process, if that is not
// the address of the process, and an agent responds there. Otherwise it returns the zero value.
//
// A process that listens on several addresses may be the responding agent itself. FindOriginal
// therefore sends a message to the address, by which the process can tell; see [Pool.LeadsHere].
func (p *Pool) FindOriginal(of Process) netip.AddrPort {
	p.table.mu.Lock()
	r := p.table.records[of.Name]
	if r == nil || r.status != Alive || r.addrPort() == of.Address {
		p.table.mu.Unlock()
		return netip.AddrPort{}
	}
	listed, echo := r.addrPort(), p.table.newMessage(kindProbeRequest, incarnationKey{of.Name, of.Incarnation})
	p.table.mu.Unlock()
	echo.from = listed.String()
	p.send([]memberlist.Address{{Addr: listed.String()}}, echo)
	if !p.ping(of.Name, listed) {
		return netip.AddrPort{}
	}
	return listed
}

// LeadsHere reports whether a message to the address has reached this process.
func (p *Pool) LeadsHere(at netip.AddrPort) bool { return p.silence.isFormer(at) }

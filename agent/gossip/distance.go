package gossip

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/cache"
)

// pinger pings members, and gives each member the time that its distance requires.
//
// A fixed timeout would either mistake a distant member for a silent one, or delay the failure of
// every near member. The pinger therefore remembers the round-trip time to each address. When a ping
// times out, the pinger measures that time in the background with a longer timeout, so that the next
// ping waits long enough.
type pinger struct {
	*messenger
	// udpTimeout is the timeout of a UDP ping, which memberlist does not let its callers change.
	udpTimeout time.Duration
	// pingTCP is [Pool.pingTCP].
	pingTCP    func(ctx context.Context, name string, at netip.AddrPort) (PathFault, time.Duration)
	roundTrips *cache.Cache[netip.AddrPort, time.Duration]
	measuring  *keyedTasks
}

func newPinger(m *messenger, udpTimeout time.Duration) *pinger {
	return &pinger{
		messenger: m, udpTimeout: udpTimeout,
		roundTrips: cache.New[netip.AddrPort, time.Duration](maxMembers, 0), measuring: newKeyedTasks(m.tasks, maxProbes),
	}
}

// roundTrip returns the last measured round-trip time to an address, or zero.
func (p *pinger) roundTrip(at netip.AddrPort) time.Duration {
	d, _ := cache.Get(p.roundTrips, at)
	return d
}

func (p *pinger) noteRoundTrip(at netip.AddrPort, d time.Duration) { cache.Put(p.roundTrips, at, d, 0) }

// isFar reports whether a round trip is too long for UDP pings to be reliable.
func (p *pinger) isFar(roundTrip time.Duration) bool { return roundTrip > p.udpTimeout*4/5 }

// pingTime returns how long a running member at the address may need to respond to a ping. It allows
// for a round trip that is a quarter longer than the last one.
func (p *pinger) pingTime(at netip.AddrPort) time.Duration {
	d := p.roundTrip(at)
	if p.isFar(d) {
		d *= 2 // a TCP ping first has to open its connection
	}
	return d + d/4
}

// ping reports whether the member with the given name responds at the address. An agent with
// another name at that address does not respond.
func (p *pinger) ping(name string, at netip.AddrPort) bool {
	if !p.isFar(p.roundTrip(at)) {
		responds := p.pingUDP(name, at)
		if !responds {
			p.measure(name, at)
		}
		return responds
	}
	results := make(chan bool, 2)
	p.tasks.run(func() { results <- p.pingUDP(name, at) }) // the member may have become near again
	p.tasks.run(func() { results <- p.pingFar(name, at, p.pingTime(at)+p.udpTimeout) })
	for range cap(results) {
		select {
		case responds := <-results:
			if responds {
				return true
			}
		case <-p.tasks.ctx.Done():
		}
	}
	return false
}

// respondsToPing reports whether the candidate responds to at least one of two pings.
func (p *pinger) respondsToPing(c candidate) bool {
	for range 2 {
		if p.ping(c.name, c.at) {
			return true
		}
	}
	return false
}

// pingUDP is like ping, but sends only a UDP packet, and waits for udpTimeout.
func (p *pinger) pingUDP(name string, at netip.AddrPort) bool {
	list := p.list.Load()
	if list == nil {
		return false
	}
	took, err := list.Ping(name, net.UDPAddrFromAddrPort(at))
	if err == nil {
		p.noteRoundTrip(at, took)
	}
	return err == nil
}

// pingFar is like ping, but uses only TCP.
func (p *pinger) pingFar(name string, at netip.AddrPort, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(p.tasks.ctx, timeout)
	defer cancel()
	fault, took := p.pingTCP(ctx, name, at)
	if fault == PathWorks {
		p.noteRoundTrip(at, took)
	}
	return fault == PathWorks
}

// measure finds out in the background whether a member that has not responded in time is only far
// away. It never waits, so callers may hold any lock.
func (p *pinger) measure(name string, at netip.AddrPort) {
	p.measuring.run(incarnationKey{name: at.String()}, func() {
		p.pingFar(name, at, searchTimeout)
		backoff.Sleep(p.tasks.ctx, p.udpTimeout) // keeps further measurements of this address from starting
	})
}

// measureNewMembers pings each member once, until ctx ends. A server thus knows a member's distance
// before the leader has to decide whether that member has failed. memberlist's own probes measure only
// one member per second.
func (p *Pool) measureNewMembers(ctx context.Context) {
	for backoff.Sleep(ctx, p.timing.ProbeInterval) {
		for _, c := range p.nextUnmeasured() {
			p.tasks.run(func() { p.ping(c.name, c.at) })
		}
	}
}

// nextUnmeasured returns up to measurePings live members at whose addresses this agent has not tried
// to measure the distance yet.
func (p *Pool) nextUnmeasured() (members []candidate) {
	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	for _, r := range p.table.records {
		if r.status != Alive || r.measuredAt == r.addrPort() || r.name == p.self.name {
			continue
		}
		r.measuredAt = r.addrPort()
		if members = append(members, r.candidate()); len(members) == measurePings {
			break
		}
	}
	return members
}

package portwatch

import (
	"net/netip"
	"slices"
	"time"
)

// scope holds the addresses that a [Prober] may probe. The zero value has none.
type scope struct {
	networks []netip.Prefix
	own      []netip.Addr // this host's addresses, which a [Watcher] covers
}

func (s scope) contains(addr netip.Addr) bool {
	return slices.ContainsFunc(s.networks, func(network netip.Prefix) bool { return network.Contains(addr) }) && !slices.Contains(s.own, addr)
}

// selectTargets updates the queue of targets if it is outdated. It also does so periodically,
// because network interfaces come and go.
func (p *Prober) selectTargets() {
	p.mu.Lock()
	age, networks := time.Since(p.selected), p.networks
	due := len(p.targets) > 0 && (age >= addrsTTL || (p.outdated && age >= selectInterval))
	if due {
		p.outdated, p.selected = false, time.Now()
	}
	p.mu.Unlock()
	if !due {
		return
	}
	if err := p.selectFrom(networks); err != nil && !p.logged {
		p.logged = true
		p.logger.Info("cannot probe the ports of other containers; checks notice a closed port there only at their next interval", "error", err)
	}
}

// selectFrom fills the queue with the targets that are in networks. If the interfaces cannot be
// read, it leaves the queue unchanged.
func (p *Prober) selectFrom(networks []netip.Prefix) error {
	s, err := p.readScope(networks)
	if err != nil {
		return err
	}
	queued := p.fillQueue(s)
	if queued == 0 || p.tested {
		return nil
	}
	if err := p.network.CanProbe(); err != nil {
		p.fillQueue(scope{})
		return err
	}
	p.tested = true
	return nil
}

func (p *Prober) readScope(networks []netip.Prefix) (s scope, err error) {
	s.networks = networks
	if networks == nil {
		s.networks, err = p.network.ContainerSubnets()
		s.networks = slices.DeleteFunc(s.networks, func(subnet netip.Prefix) bool { return !subnet.Masked().Addr().IsPrivate() })
	}
	if err == nil && len(s.networks) > 0 {
		s.own, err = p.network.Addrs()
	}
	return s, err
}

// fillQueue updates the queue to hold the targets in s that are worth probing, and returns their
// number. Targets that were already queued keep their order.
func (p *Prober) fillQueue(s scope) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	isCovered := func(t *target) bool { return s.contains(t.Target.Addr()) && time.Since(t.lastOpen) < maxClosedTime }
	covered := 0
	for _, t := range p.targets {
		if isCovered(t) {
			covered++
		}
	}
	period := time.Duration((covered+maxRoundProbes-1)/maxRoundProbes) * roundInterval
	for _, t := range p.targets {
		wasQueued := t.queued
		t.queued = isCovered(t) && t.longestInterval() >= period
		if t.queued && !wasQueued {
			p.queue = append(p.queue, t)
		}
	}
	p.queue = slices.DeleteFunc(p.queue, func(t *target) bool { return !t.queued || len(t.checks) == 0 })
	return len(p.queue)
}

func (t *target) longestInterval() (longest time.Duration) {
	for c := range t.checks {
		longest = max(longest, c.Interval)
	}
	return longest
}

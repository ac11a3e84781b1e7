package portwatch

import (
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// Reply is the outcome of a probe.
type Reply int

const (
	// NotSent means that this host could not send the probe, which says nothing about the target.
	NotSent Reply = iota
	// Open means that the target has accepted the handshake.
	Open
	// Refused means that the target has responded with a TCP reset.
	Refused
	// Silent means that the target has not responded in time, or is unreachable.
	Silent
)

// Probe is one attempted handshake.
type Probe struct {
	Target netip.AddrPort
	// From is the source port of the previous probe of this target, or zero. Reusing the port lets
	// all probes of a target share one entry in the kernel's connection tracking table.
	From  uint16
	Reply Reply
}

// Network sends probes from a host. A [Prober] makes one call at a time.
type Network interface {
	// Addrs returns the addresses of the interfaces.
	Addrs() ([]netip.Addr, error)
	// ContainerSubnets returns the subnets of the veth and bridge interfaces that are up, and do not lead to other machines.
	ContainerSubnets() ([]netip.Prefix, error)
	// CanProbe returns an error if applications would see probes as connections.
	CanProbe() error
	// Probe sends the probes together, and fills in their source ports and replies within the timeout.
	Probe(probes []Probe, timeout time.Duration)
}

// Prober implements [check.PortProber]. It does background work only while it has targets, so it
// does not have to be closed.
type Prober struct {
	network Network
	logger  *slog.Logger

	mu       sync.Mutex
	networks []netip.Prefix // nil selects the container subnets
	targets  map[netip.AddrPort]*target
	// queue holds the targets to probe, in round-robin order.
	queue []*target
	// outdated is true if the field queue must be updated, because targets may have to be added or
	// removed. selected is the time at which queue was last updated.
	outdated bool
	selected time.Time
	running  bool // a round is active or scheduled

	// The following fields are used only by the running round, and need no lock.
	tested bool // Network.CanProbe has succeeded
	logged bool // a failure to select the targets has been logged
}

var _ check.PortProber = (*Prober)(nil)

// target is an address and port to probe, together with the checks that have connected to it
// successfully.
type target struct {
	Probe
	checks map[*check.PortProbe]struct{}
	queued bool
	// closed is true if the port was last reported to the checks as closed. vanished is true if
	// that was because of unanswered probes rather than a reset.
	closed, vanished bool
	// lastOpen is when a probe or a check last found the port open.
	lastOpen time.Time
	// silences counts the consecutive probes that got no response.
	silences int
}

// NewProber returns a prober that probes only addresses in networks. See [Prober.SetNetworks].
func NewProber(network Network, networks []netip.Prefix, logger *slog.Logger) *Prober {
	return &Prober{network: network, networks: networks, logger: logger, targets: map[netip.AddrPort]*target{}}
}

// SetNetworks replaces the networks whose addresses are probed. Nil selects the private container subnets of the host.
func (p *Prober) SetNetworks(networks []netip.Prefix) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.networks = networks
	p.selected = time.Time{}
	p.reselect()
}

// Probe implements [check.PortProber].
func (p *Prober) Probe(c check.PortProbe) (stop func()) {
	addr := c.Target.Addr().Unmap()
	if addr.IsLoopback() || addr.IsUnspecified() || addr.Zone() != "" {
		return func() {}
	}
	at, now := netip.AddrPortFrom(addr, c.Target.Port()), time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.targets[at]
	if t == nil {
		t = &target{Target: at, checks: map[*check.PortProbe]struct{}{}}
		p.targets[at] = t
	}
	if !t.queued {
		t.closed, t.vanished, t.silences = false, false, 0
	}
	isNewOrExpired := now.Sub(t.lastOpen) >= maxClosedTime
	if isNewOrExpired || now.Sub(p.selected) >= addrsTTL {
		p.reselect()
	}
	t.checks[&c], t.lastOpen = struct{}{}, now
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(t.checks, &c)
		if len(t.checks) == 0 && p.targets[at] == t {
			delete(p.targets, at)
			p.outdated = true
		}
	}
}

// reselect marks the queue as outdated, and schedules a round to update it if none is scheduled.
// The caller must hold p.mu.
func (p *Prober) reselect() {
	p.outdated = true
	if !p.running && len(p.targets) > 0 {
		p.running = true
		time.AfterFunc(roundInterval, p.runRound)
	}
}

// runRound probes the targets whose turn it is, and schedules the next round if one is needed.
func (p *Prober) runRound() {
	began := time.Now()
	p.selectTargets()
	responsive, silent := p.takeTurns()
	p.send(responsive)
	p.send(silent) // last, so that their timeout delays no other report
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.targets) == 0 {
		p.queue = nil
	}
	p.running = len(p.queue) > 0 || (p.outdated && len(p.targets) > 0)
	if p.running {
		time.AfterFunc(roundInterval-time.Since(began), p.runRound)
	}
}

// batch holds targets and their probes, in the same order.
type batch struct {
	targets []*target
	probes  []Probe
}

// takeTurns returns the next targets to probe, and moves them to the end of the queue. Targets that
// have already missed closingSilences probes are returned in silent, and the rest in responsive.
func (p *Prober) takeTurns() (responsive, silent batch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := min(len(p.queue), maxRoundProbes)
	for _, t := range p.queue[:n] {
		b := &responsive
		if t.silences >= closingSilences {
			b = &silent
		}
		if t.isPermitted() {
			b.targets, b.probes = append(b.targets, t), append(b.probes, t.Probe)
		}
	}
	p.queue = append(p.queue[n:], p.queue[:n]...)
	return responsive, silent
}

// send sends the probes of a batch, and notifies the checks of each port that has closed or opened.
func (p *Prober) send(b batch) {
	if len(b.probes) == 0 {
		return
	}
	p.network.Probe(b.probes, probeTimeout)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.judge(b.targets, b.probes)
}

func (t *target) isPermitted() bool {
	for c := range t.checks {
		if c.Permitted() {
			return true
		}
	}
	return false
}

// judge applies the replies of a batch of probes, and notifies the checks of each port that has
// closed or opened. The caller must hold p.mu.
func (p *Prober) judge(turns []*target, probes []Probe) {
	linkWorks := slices.ContainsFunc(probes, func(probe Probe) bool { return probe.Reply == Open || probe.Reply == Refused })
	var delay time.Duration
	for i, t := range turns {
		t.Probe = probes[i]
		change := p.update(t, linkWorks)
		if !change.Closed && !change.Opened {
			continue
		}
		for c := range t.checks {
			change.Delay = delay
			delay += stagger
			c.Changed(change)
		}
	}
}

// update applies a target's latest reply, and returns the change to report. linkWorks says whether
// any target in the same batch responded.
//
// If all targets fall silent together, this host's own network link is the likelier cause, so they
// are not reported as closed. That decision is not revisited, because the targets return at
// different times when the link recovers. When such a target responds again, it is still reported
// as opened, for the sake of checks that failed meanwhile.
func (p *Prober) update(t *target, linkWorks bool) check.PortChange {
	wasClosed, wasSilent := t.closed, t.silences >= closingSilences
	switch t.Reply {
	case Open:
		t.closed, t.vanished, t.silences, t.lastOpen = false, false, 0, time.Now()
		return check.PortChange{Opened: wasClosed || wasSilent}
	case Refused:
		t.closed, t.vanished, t.silences = true, false, 0
	case Silent:
		t.silences++
		if t.silences == closingSilences && (linkWorks || p.isAlone(t)) {
			t.closed, t.vanished = true, true
		}
	}
	return check.PortChange{Closed: t.closed && !wasClosed}
}

// isAlone reports whether t is the last target that could still respond: all queued targets at
// other addresses have already been reported as gone. Their silence is then no sign that this
// host's own network link is down.
func (p *Prober) isAlone(t *target) bool {
	return !slices.ContainsFunc(p.queue, func(other *target) bool {
		return other.Target.Addr() != t.Target.Addr() && !other.vanished
	})
}

package listeners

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
	// Refused means that it has responded with a reset.
	Refused
	// Silent means that it has not responded in time, or is unreachable.
	Silent
)

// Probe is one attempted handshake.
type Probe struct {
	Target netip.AddrPort
	// From is the source port of the target's last probe, or zero. Reusing it keeps one entry in connection tracking.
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

// Prober implements [check.PortProber]. It works only while it has targets, so it needs no cleanup.
type Prober struct {
	network Network
	logger  *slog.Logger

	mu       sync.Mutex
	networks []netip.Prefix // nil selects the container subnets
	targets  map[netip.AddrPort]*target
	// queue holds the targets that are probed, in the order of their turns.
	queue []*target
	// outdated is set if the queue may lack a target or have one too many. selected is when it was last compared with them.
	outdated bool
	selected time.Time
	running  bool // a round is active or scheduled

	// These belong to the active round.
	tested bool // the network can probe
	logged bool // a failure to select the targets has been logged
}

var _ check.PortProber = (*Prober)(nil)

// target is an address and port, with the checks that have succeeded there.
type target struct {
	Probe
	checks map[*check.PortProbe]struct{}
	queued bool
	// closed is what the checks were told last, and vanished is set if silence was the reason.
	closed, vanished bool
	// lastOpen is when a probe or a check last found the port open.
	lastOpen time.Time
	// silences counts the probes without a response since the last one with a response.
	silences int
}

// NewProber returns a prober of some networks; see [Prober.SetNetworks].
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
		t = &target{Probe: Probe{Target: at}, checks: map[*check.PortProbe]struct{}{}}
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

// reselect has a round select the targets again. The caller holds the lock.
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
	p.send(silent) // last, so that the wait for removed containers delays no other report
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

// takeTurns returns the next targets of the queue. Those whose silence has been judged already are separate.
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

// send probes a batch, and reports the changes.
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

// judge reports the changes that a batch has found. The caller holds the lock.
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

// update applies a target's latest reply. If all targets fall silent together, this host's own link is the likelier cause.
// That silence is not judged again later, because the targets return at different times when the link does. Its end still
// counts as an opening, for the checks that have failed meanwhile.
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

// isAlone reports whether no target at another address could respond, because each has vanished already.
func (p *Prober) isAlone(t *target) bool {
	return !slices.ContainsFunc(p.queue, func(other *target) bool {
		return other.Target.Addr() != t.Target.Addr() && !other.vanished
	})
}

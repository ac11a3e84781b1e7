package check

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/health"
)

// PortWatcher reports changes of the listening TCP sockets of this host.
type PortWatcher interface {
	// Watch calls changed when the sockets that serve the targets change. The targets are the addresses of one
	// host name, with one port. It ignores those on other hosts. changed must not block or call the watcher,
	// and is not called after stop has returned. stop can be called more than once.
	// isUp is set if the targets have just begun to respond, so that the watcher may not know their socket yet.
	Watch(targets []netip.AddrPort, isUp bool, changed func(PortChange)) (stop func())
}

// PortChange describes how the listening sockets of a target have changed. A quick restart sets both flags.
type PortChange struct {
	// Closed is set if none of the earlier sockets remains, and Opened if there is a new one.
	Closed, Opened bool
	// Delay postpones the run, which spreads the runs of many checks.
	Delay time.Duration
}

// portFollower brings a run forward when a change of the target's sockets contradicts the last result. Only results
// decide the status, so a misleading change costs one run.
type portFollower struct {
	watcher PortWatcher // may be nil
	prober  PortProber  // may be nil
	// permit reports whether the check may connect to an address.
	permit func(netip.AddrPort) bool
	// mayMove is set if the target is a name, which can return at another address.
	mayMove bool
	// These belong to the active run.
	unwatch, unprobe func()

	// dialed holds the addresses since the last run ended, and connected the last one that has accepted a connection.
	dialedMu  sync.Mutex
	dialed    []netip.AddrPort
	connected netip.AddrPort

	// The poller's lock guards the remaining fields.
	pending  PortChange // since the last run began
	reopened bool       // if the next run fails, the target may be starting
	// The limits are separate, so that a crash loop uses up the early returns before the early removals.
	afterClose, afterOpen *rate.Limiter
}

// newPortFollower returns nil if the check cannot follow a port.
func newPortFollower(d *Definition, o *Options) *portFollower {
	if (o.Ports == nil && o.Prober == nil) || !d.usesTCP() {
		return nil
	}
	permit, connectOnly := o.Permit, d.connectsOnly()
	f := &portFollower{
		watcher: o.Ports,
		prober:  o.Prober,
		permit: func(addr netip.AddrPort) bool {
			return permit == nil || permit(Destination{Addr: addr, ConnectOnly: connectOnly}) == nil
		},
		mayMove:    len(d.knownAddrs()) == 0,
		unwatch:    func() {},
		unprobe:    func() {},
		afterClose: rate.NewLimiter(rate.Every(closeRunInterval), closeRunBurst),
		afterOpen:  rate.NewLimiter(rate.Every(openRunInterval), openRunBurst),
	}
	if d.FailuresBeforeCritical <= 1 { // otherwise a restart must not cause the first run, which ignores the thresholds
		f.dialed = d.knownAddrs()
	}
	return f
}

func (d *Definition) usesTCP() bool {
	return slices.Contains([]string{HTTP, TCP, GRPC, H2Ping}, d.Kind())
}

// knownAddrs returns the addresses of the target that need no lookup. The first run can be an interval away.
func (d *Definition) knownAddrs() (addrs []netip.AddrPort) {
	if to, ok := d.Destination(); ok {
		return []netip.AddrPort{to.Addr}
	}
	if !d.TargetsLoopback() {
		return nil
	}
	_, port, _ := net.SplitHostPort(d.hostPort())
	for _, host := range []string{"127.0.0.1", "::1"} {
		if addr, err := netip.ParseAddrPort(net.JoinHostPort(host, port)); err == nil {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// record notes an address that a run dials, so a host name needs no lookup of its own.
func (f *portFollower) record(to netip.AddrPort) {
	f.dialedMu.Lock()
	defer f.dialedMu.Unlock()
	if !slices.Contains(f.dialed, to) {
		f.dialed = append(f.dialed, to)
	}
}

// watchDialed replaces the watched addresses; see [PortWatcher] for isUp. The caller must not hold the poller's lock.
func (p *poller) watchDialed(isUp bool) {
	f := p.ports
	if f == nil {
		return
	}
	f.dialedMu.Lock()
	targets := f.dialed
	f.dialed = nil
	f.dialedMu.Unlock()
	if f.watcher == nil {
		return
	}
	unwatchEarlier := f.unwatch
	f.unwatch = f.watcher.Watch(targets, isUp, p.portChanged) // the watches overlap, so that no change is missed
	unwatchEarlier()
}

// portChanged handles a change. One that arrives during a run waits for its result, which may predate the change.
func (p *poller) portChanged(change PortChange) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pending := &p.ports.pending
	pending.Closed = pending.Closed || change.Closed
	pending.Opened = pending.Opened || change.Opened
	pending.Delay = change.Delay
	if !p.next.IsZero() {
		p.followPort()
	}
}

// followPort brings the next run forward if the pending change requires it. The caller holds the lock, and no run is active.
func (p *poller) followPort() {
	f := p.ports
	change := f.pending
	f.pending = PortChange{}
	failed := !p.streak.last.IsZero() && p.streak.successes == 0
	var limit *rate.Limiter
	switch {
	case change.Closed && !failed:
		limit = f.afterClose
	// While the thresholds hide a failure, a run cannot improve the status, and would count against a slow start.
	case change.Opened && failed && p.results.status != health.Passing:
		limit = f.afterOpen
	default:
		return
	}
	now := time.Now()
	turn := limit.ReserveN(now, 1)
	wait := max(turn.DelayFrom(now), change.Delay)
	if turn.DelayFrom(now) > 0 && !now.Add(wait).Before(p.next) { // the next run comes first
		turn.CancelAt(now)
		return
	}
	f.reopened = f.reopened || change.Opened || f.mayMove
	p.runWithin(wait)
}

// retryReopened begins the retries of a target that listens again but is not ready yet, or whose opening at another address
// nothing would report. The caller holds the lock.
func (p *poller) retryReopened() {
	if p.ports.reopened && p.results.status == health.Critical {
		p.retryUntil = time.Now().Add(retryPeriod)
		p.retries = 0
		p.needsSpread = true
	}
	p.ports.reopened = false
}

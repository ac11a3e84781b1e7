// Package portwatch notifies health checks when the TCP port that they check closes or opens, so
// that they can run at once.
//
// A [Watcher] covers ports in the agent's own network namespace. It polls the list of listening
// sockets, because Linux has no event for a new listener, and reports closed sockets only to
// privileged processes. A [Prober] covers ports in other containers. It starts TCP handshakes and
// resets them before the last step, so that only the target's kernel is involved.
//
// Neither holds a connection open to detect a failure. Many servers close an idle connection within
// seconds, and it would block a server that handles one client at a time.
package portwatch

import (
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/health/check"
)

// Socket is a listening TCP socket. Its inode distinguishes it from an earlier socket at the same address.
type Socket struct {
	Addr  netip.AddrPort
	Inode uint32
}

// serves reports whether the socket's bind address covers target, which must be an address of this
// host. It does not compare ports.
func (s Socket) serves(target netip.AddrPort) bool {
	bound := s.Addr.Addr()
	return bound == target.Addr() || (bound.IsUnspecified() && (bound.Is6() || target.Addr().Is4()))
}

// Host describes the network of the agent's host. Its addresses have no zone, and IPv4 addresses are not mapped.
// A [Watcher] makes one call at a time.
type Host interface {
	// AppendListeners appends the listening TCP sockets to a list.
	AppendListeners(list []Socket) ([]Socket, error)
	// Addrs returns the addresses of the interfaces.
	Addrs() ([]netip.Addr, error)
}

// Watcher implements [check.PortWatcher]. It polls only while a target on this host is watched, so it needs no cleanup.
type Watcher struct {
	host   Host
	logger *slog.Logger

	mu      sync.Mutex
	watches map[*watch]struct{}
	timer   *time.Timer
	// sockets is the latest list of listening sockets. spare is the previous list, whose memory the
	// next poll reuses.
	sockets, spare []Socket
	failing        bool // the last attempt to list the sockets failed
	addrs          []netip.Addr
	addrsExpire    time.Time
}

var _ check.PortWatcher = (*Watcher)(nil)

type watch struct {
	targets []netip.AddrPort
	changed func(check.PortChange)
}

// New returns a watcher of a host.
func New(host Host, logger *slog.Logger) *Watcher {
	return &Watcher{host: host, logger: logger, watches: map[*watch]struct{}{}}
}

// Watch implements [check.PortWatcher].
func (w *Watcher) Watch(targets []netip.AddrPort, isUp bool, changed func(check.PortChange)) (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	added := &watch{targets: w.localTargets(targets), changed: changed}
	if len(added.targets) == 0 {
		return func() {}
	}
	// List the listening sockets now if polling has not started, or if the target has just
	// responded but is missing from the last list. The watcher notices that a socket has closed
	// only if an earlier list contains the socket.
	if len(w.watches) == 0 || (isUp && !w.failing && !slices.ContainsFunc(w.sockets, added.isServedBy)) {
		w.schedule(w.refresh())
	}
	w.watches[added] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.watches, added)
		if len(w.watches) == 0 {
			w.timer.Stop()
		}
	}
}

// localTargets returns those targets that are on this host, with their addresses in the form that
// the kernel lists.
func (w *Watcher) localTargets(targets []netip.AddrPort) (local []netip.AddrPort) {
	for _, target := range targets {
		addr := target.Addr().Unmap().WithZone("")
		switch addr { // a connection to a wildcard address goes to the loopback address
		case netip.IPv4Unspecified():
			addr = netip.AddrFrom4([4]byte{127, 0, 0, 1})
		case netip.IPv6Unspecified():
			addr = netip.IPv6Loopback()
		}
		if addr.IsLoopback() || slices.Contains(w.hostAddrs(), addr) {
			local = append(local, netip.AddrPortFrom(addr, target.Port()))
		}
	}
	return local
}

// hostAddrs returns the addresses of the host's interfaces, which it caches for addrsTTL. If
// refreshing them fails, it returns the previous addresses.
func (w *Watcher) hostAddrs() []netip.Addr {
	if now := time.Now(); !now.Before(w.addrsExpire) {
		w.addrsExpire = now.Add(addrsTTL)
		if addrs, err := w.host.Addrs(); err == nil {
			w.addrs = addrs
		}
	}
	return w.addrs
}

func (w *Watcher) schedule(wait time.Duration) {
	if w.timer == nil {
		w.timer = time.AfterFunc(wait, w.poll)
		return
	}
	w.timer.Reset(wait)
}

func (w *Watcher) poll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.watches) > 0 {
		w.schedule(w.refresh())
	}
}

// refresh lists the listening sockets, reports any changes, and returns the delay until the next
// poll. The caller must hold w.mu.
func (w *Watcher) refresh() time.Duration {
	now, err := w.host.AppendListeners(w.spare[:0])
	if err != nil {
		if !w.failing {
			w.logger.Info("cannot list the listening sockets; checks notice a closed port only at their next interval", "error", err)
		}
		w.failing = true
		return retryInterval
	}
	w.failing = false
	if !slices.Equal(w.sockets, now) {
		w.report(w.sockets, now)
	}
	w.spare = w.sockets
	w.sockets = now
	return pollInterval
}

// report notifies each watch whose port has closed or opened between the lists before and now.
func (w *Watcher) report(before, now []Socket) {
	type lists struct{ before, now []Socket }
	ports := map[uint16]*lists{}
	for watch := range w.watches {
		ports[watch.port()] = new(lists)
	}
	for _, s := range before {
		if l := ports[s.Addr.Port()]; l != nil {
			l.before = append(l.before, s)
		}
	}
	for _, s := range now {
		if l := ports[s.Addr.Port()]; l != nil {
			l.now = append(l.now, s)
		}
	}
	var delay time.Duration
	for watch := range w.watches {
		l := ports[watch.port()]
		if slices.Equal(l.before, l.now) {
			continue
		}
		change := compare(watch.serving(l.before), watch.serving(l.now))
		if change.Closed || change.Opened {
			change.Delay = delay
			delay += stagger
			watch.changed(change)
		}
	}
}

func (w *watch) port() uint16 { return w.targets[0].Port() }

func (w *watch) isServedBy(s Socket) bool {
	return s.Addr.Port() == w.port() && slices.ContainsFunc(w.targets, s.serves)
}

// serving returns the sockets that serve any of the targets.
func (w *watch) serving(sockets []Socket) map[Socket]bool {
	found := map[Socket]bool{}
	for _, s := range sockets {
		if w.isServedBy(s) {
			found[s] = true
		}
	}
	return found
}

// compare derives a port change from the sockets that served a target before and now. The port
// counts as closed only if none of the old sockets remains. If one remains, processes are probably
// handing the port over, and a check that ran now could be reset by the next socket that closes.
func compare(before, now map[Socket]bool) check.PortChange {
	remaining := 0
	for s := range before {
		if now[s] {
			remaining++
		}
	}
	return check.PortChange{Closed: len(before) > 0 && remaining == 0, Opened: len(now) > remaining}
}

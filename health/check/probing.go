package check

import (
	"net"
	"net/netip"
	"time"
)

// PortProber reports when a TCP port on another host, or in another network namespace, closes or opens.
type PortProber interface {
	// Probe starts monitoring a port at which a check has just succeeded. It does nothing if the
	// prober does not cover the port's address. stop ends the monitoring, and can be called more
	// than once.
	Probe(PortProbe) (stop func())
}

// PortProbe describes a port for a [PortProber]. Its functions must not block or call the prober, and are not called
// after the probe was stopped.
type PortProbe struct {
	Target netip.AddrPort
	// Interval is the check's interval. Probing the port less often than that would be useless.
	Interval time.Duration
	// Permitted reports whether the check may still connect to the target.
	Permitted func() bool
	Changed   func(PortChange)
}

// recordConnection notes the address at which a run has reached the target.
func (f *portFollower) recordConnection(remote net.Addr) {
	if tcp, ok := remote.(*net.TCPAddr); ok {
		f.dialedMu.Lock()
		defer f.dialedMu.Unlock()
		f.connected = tcp.AddrPort()
	}
}

// probeConnected makes the prober monitor the address at which the last run has succeeded. After a
// failed run, it keeps monitoring the earlier address, because the name of a stopped container no
// longer resolves. The caller must not hold p.mu.
func (p *poller) probeConnected(succeeded bool) {
	f := p.ports
	if f == nil {
		return
	}
	f.dialedMu.Lock()
	target := f.connected
	f.connected = netip.AddrPort{}
	f.dialedMu.Unlock()
	if !succeeded || !target.IsValid() {
		return
	}
	stopEarlier := f.unprobe
	f.unprobe = f.prober.Probe(PortProbe{Target: target, Interval: p.interval, Permitted: func() bool { return f.permit(target) }, Changed: p.portChanged})
	stopEarlier()
}

package gossip

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/sys/errno"
)

// pingsPerProbe is the number of pings that a member gets after its connection broke, before it is
// reported as crashed.
const pingsPerProbe = 8

// crashDetector finds members whose process has exited on a host that is still up. In that case the
// host's kernel refuses connections to the gossip port, which does not persist in other kinds of
// failure. Only servers run the detector.
type crashDetector struct {
	*common
	dial    func(to netip.AddrPort, timeout time.Duration) (net.Conn, error)
	probing *keyedTasks
}

// connectionLost starts a crash check of the member with the node ID. The caller must hold the
// table's mutex.
func (d *crashDetector) connectionLost(id string) {
	for _, r := range d.table.byID[id] {
		if r.status != Left {
			d.begin(r.key(), true)
			return
		}
	}
}

// begin starts checking whether the process that key identifies has crashed, unless such a check is
// in progress. first is true if this server noticed the problem itself, and should ask the other
// servers to check too, so that their reports arrive together. The caller must hold the table's
// mutex.
func (d *crashDetector) begin(key incarnationKey, first bool) {
	r := d.table.records.find(key)
	if !d.self.server || key.name == d.self.name || d.table.leaving || r == nil || r.gone() || r.stopping {
		return
	}
	at := r.addrPort()
	d.probing.run(key, func() {
		if d.isGone(key, at, first) {
			d.report(key, at, false)
		}
	})
}

// isGone reports whether a member's gossip port refuses connections throughout RefusalGrace, and no
// ping is answered in that time. The grace period lets a restarted agent listen again. The pings
// are needed because a firewall may reset TCP connections while it lets UDP gossip through.
func (d *crashDetector) isGone(key incarnationKey, at netip.AddrPort, first bool) bool {
	begun := time.Now()
	if !d.refuses(at) {
		return false
	}
	if first {
		d.askServers(key) // so that all servers check at the same time
	}
	answered := make(chan struct{}, pingsPerProbe)
	for i := range pingsPerProbe {
		d.tasks.run(func() {
			backoff.Sleep(d.tasks.ctx, d.timing.RefusalGrace*time.Duration(i)/pingsPerProbe)
			if d.tasks.ctx.Err() == nil && d.ping(key.name, at) {
				answered <- struct{}{}
			}
		})
	}
	for _, wait := range []time.Duration{d.timing.RefusalGrace - d.timing.RefusalGap, d.timing.RefusalGrace} {
		select {
		case <-answered:
			return false
		case <-d.tasks.ctx.Done():
			return false
		case <-time.After(time.Until(begun.Add(wait))):
		}
		if !d.refuses(at) {
			return false
		}
	}
	return len(answered) == 0
}

// refuses reports whether a port refuses a connection.
func (d *crashDetector) refuses(at netip.AddrPort) bool {
	conn, err := d.dial(at, max(d.timing.RefusalGap, directGap))
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, errno.Refused)
}

// askServers asks the other live servers to check the member too.
func (d *crashDetector) askServers(key incarnationKey) {
	d.table.mu.Lock()
	m := d.table.newMessage(kindProbeRequest, key)
	var servers []*record
	for _, r := range d.table.servers.alive(key.name) {
		if r.name != d.self.name {
			servers = append(servers, r)
		}
	}
	to := addresses(servers)
	d.table.mu.Unlock()
	d.send(to, m)
}

// report tells all members that the process that key identifies has crashed. A member that has
// announced a clean stop is reported only if overdue is true, which means that it did not restart
// in time.
func (d *crashDetector) report(key incarnationKey, at netip.AddrPort, overdue bool) {
	d.table.mu.Lock()
	if r := d.table.records.find(key); r == nil || r.gone() || (r.stopping && !overdue) || d.table.leaving {
		d.table.mu.Unlock()
		return
	}
	m := d.table.newMessage(kindReport, key)
	d.table.applyReport(m, time.Now())
	d.table.mu.Unlock()
	d.logger.Info("a member's gossip port is closed, and it does not respond to pings", "member", key.name, "address", at)
	d.sendToAll(m)
}

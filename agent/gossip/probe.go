package gossip

import (
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/agent/errno"
)

// pingsPerProbe is how often a member whose connection broke is pinged before
// it is reported.
const pingsPerProbe = 8

// crashDetector finds members whose process is gone although their host is there. Only
// servers run it. The kernel of the host refuses connections then, which nothing else
// does for long.
type crashDetector struct {
	*common
	dial    func(to netip.AddrPort, timeout time.Duration) (net.Conn, error)
	probing *keyedTasks
}

// connectionLost looks at the member with a node ID. The table's mutex is held.
func (d *crashDetector) connectionLost(id string) {
	for _, r := range d.table.byID[id] {
		if r.status != Left {
			d.begin(r.key(), true)
			return
		}
	}
}

// begin looks at an incarnation of a member unless that is being done. first is that no
// other server asked for it. The table's mutex is held.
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

// isGone reports whether an incarnation's port refuses all connections for the time of
// grace, in which an agent that was restarted listens again, and no ping is answered
// meanwhile: a firewall may reset connections while gossip goes through.
func (d *crashDetector) isGone(key incarnationKey, at netip.AddrPort, first bool) bool {
	begun := time.Now()
	if !d.refuses(at) {
		return false
	}
	if first {
		d.askServers(key) // so that all look at the same time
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
		timer := time.NewTimer(time.Until(begun.Add(wait)))
		defer timer.Stop()
		select {
		case <-answered:
			return false
		case <-d.tasks.ctx.Done():
			return false
		case <-timer.C:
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
	return errno.Is(err, syscall.ECONNREFUSED)
}

// askServers asks the other servers to look too.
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

// report tells all that an incarnation of a member is gone. One that has announced its stop is reported only
// once its restart is overdue.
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

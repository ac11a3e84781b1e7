package gossip

import (
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// eventStopping is the kind of the notice that [Pool.AnnounceStop] sends.
const eventStopping byte = 0xFF

// AnnounceStop tells the servers that this member is about to stop without leaving. The servers
// then do not treat its closed port as a crash, and mark it as failed only if it stays silent for
// several seconds.
//
// The notice is sent twice and is not acknowledged, so that stopping never waits for the network.
// If both packets are lost, the stop counts as a crash.
func (p *Pool) AnnounceStop() {
	p.table.mu.Lock()
	servers, leaving := addresses(p.table.servers.alive(p.self.name)), p.table.leaving
	p.table.mu.Unlock()
	if leaving || len(servers) == 0 {
		return
	}
	notice := message{kind: kindNotice, name: p.self.name, incarnation: p.self.incarnation, event: eventStopping}.encode()
	p.sendOnce(servers, notice)
	// Repeat the notice here instead of using send, whose repetition runs in the background and
	// would be canceled when the pool closes.
	backoff.Sleep(p.tasks.ctx, directGap/4)
	p.sendOnce(servers, notice)
}

// recordStop records a member's announcement of a clean stop. A server then reports the member as
// failed unless it restarts within restartTime. memberlist would also find the member, but it
// detects silent members one at a time, which takes minutes if many stop together. The caller must
// hold the table's mutex.
func (d *crashDetector) recordStop(m message) {
	key := incarnationKey{m.name, m.incarnation}
	r := d.table.records.find(key)
	if r == nil || r.stopping {
		return
	}
	r.stopping = true
	stopped := r.candidate()
	if !d.self.server || key.name == d.self.name {
		return
	}
	d.tasks.run(func() {
		for wait := d.timing.restartTime(); backoff.Sleep(d.tasks.ctx, wait) && d.isAwaited(key); wait = d.timing.ProbeInterval {
			if !d.respondsToPing(stopped) {
				d.report(key, stopped.at, true)
				return
			}
		}
	})
}

// isAwaited reports whether this server is still waiting for the restart of a member that has
// announced its stop. That is the case until the member is marked as failed, or a new process of
// the member appears.
func (d *crashDetector) isAwaited(key incarnationKey) bool {
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	r := d.table.records.find(key)
	return r != nil && !r.gone()
}

// restartTime is how long the servers wait for a member that has announced a clean stop to restart,
// before they report it as failed.
func (t Timing) restartTime() time.Duration {
	return 2 * time.Duration(t.SuspicionMult) * t.ProbeInterval
}

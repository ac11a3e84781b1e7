package gossip

import "github.com/muster-sd/muster/agent/backoff"

// eventStopping is the kind of the notice that [Pool.AnnounceStop] sends. It is a notice because release 0.7
// ignores those that it does not know, but warns of an unknown type of message.
const eventStopping byte = 0xFF

// AnnounceStop tells the servers that this member is about to stop without leaving. They then do not take its
// closed port for a crash, and it fails only if it stays silent, like any unresponsive member.
func (p *Pool) AnnounceStop() {
	p.table.mu.Lock()
	servers, leaving := addresses(p.table.servers.alive(p.self.name)), p.table.leaving
	p.table.mu.Unlock()
	if leaving || len(servers) == 0 {
		return
	}
	notice := message{kind: kindNotice, name: p.self.name, incarnation: p.self.incarnation, event: eventStopping}.encode()
	p.sendOnce(servers, notice)
	backoff.Sleep(p.tasks.ctx, directGap/4) // the pool may close before send would repeat it
	p.sendOnce(servers, notice)
}

// takeStop records that an incarnation of a member stops cleanly.
func (t *table) takeStop(m message) {
	if r := t.records.find(incarnationKey{m.name, m.incarnation}); r != nil {
		r.stopping = true
	}
}

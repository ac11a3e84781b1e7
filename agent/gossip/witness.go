package gossip

import "sync/atomic"

// witness responds to kindWitnessRequest. Servers of earlier releases send that request when a
// member misses their pings. They report the member as failed unless another member confirms that
// it is reachable.
type witness struct {
	*common
	active atomic.Int64 // requests in progress
}

// answer handles a server's request to check whether a member is reachable. It confirms that with a
// kindHeard message if the member is this agent, or if the member responds to a ping. The caller
// must hold the table's mutex.
func (w *witness) answer(m message) {
	key := incarnationKey{m.name, m.incarnation}
	server, subject := w.table.records[m.from], w.table.findActive(key)
	if server == nil || !server.isServer() || server.name == w.self.name || subject == nil || w.active.Load() >= maxProbes {
		return
	}
	w.active.Add(1)
	to, target := addresses([]*record{server}), subject.addrPort()
	w.tasks.run(func() {
		defer w.active.Add(-1)
		for i := 0; i < witnessPings && w.tasks.ctx.Err() == nil; i++ {
			if key.name == w.self.name || w.ping(key.name, target) {
				w.table.mu.Lock()
				reply := w.table.newMessage(kindHeard, key)
				w.table.mu.Unlock()
				w.send(to, reply)
				return
			}
		}
	})
}

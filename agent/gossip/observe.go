package gossip

import (
	"sync"
	"sync/atomic"
	"time"
)

// changeNotifier tells the subscribers and the log what changes in the table.
type changeNotifier struct {
	*common
	blocked *blocklist

	mu          sync.Mutex
	subscribers map[chan struct{}]struct{}

	joined, failed, left, flapped atomic.Uint64 // how often other members did
}

var _ observer = (*changeNotifier)(nil)

// subscribe returns a channel that is sent a value after a change.
func (c *changeNotifier) subscribe() (changed <-chan struct{}, cancel func()) {
	channel := make(chan struct{}, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribers[channel] = struct{}{}
	return channel, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.subscribers, channel)
	}
}

// changed tells the subscribers.
func (c *changeNotifier) changed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for channel := range c.subscribers {
		select {
		case channel <- struct{}{}:
		default:
		}
	}
}

// statusChanged logs that a member has another status, and counts it.
func (c *changeNotifier) statusChanged(r *record, before Status, lasted time.Duration) {
	if r.name != c.self.name {
		c.count(r.status, before, lasted)
	}
	c.logger.Debug("member status changed", "member", r.name, "from", before, "to", r.status)
	if r.status != Failed || before == Left || r.superseded { // of a member that is over, more is said
		return
	}
	text := "a member failed"
	if r.crashed {
		text += ": its process has exited"
	}
	c.logger.Warn(text, "member", r.name, "address", r.addrPort())
}

func (c *changeNotifier) count(now, before Status, lasted time.Duration) {
	if now == Alive && before == Failed && lasted < flapTime {
		c.flapped.Add(1)
	}
	switch {
	case now == Alive && before != Leaving:
		c.joined.Add(1)
	case now == Failed:
		c.failed.Add(1)
	case now == Left:
		c.left.Add(1)
	}
}

// renamed logs that a node has another name, and keeps its former self out.
func (c *changeNotifier) renamed(r, old *record) {
	c.logger.Info("a member was renamed", "member", r.name, "before", old.name, "address", r.addrPort())
	if at := old.addrPort(); old.listedAlive && !c.table.records.anyoneAt(at) {
		// Should it wake now, memberlist would go on listing it beside its successor.
		c.blocked.add(at, time.Now().Add(2*c.timing.failureTimeout(c.table.living())))
	}
}

package gossip

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/internal/loop"
)

// changeNotifier observes the member table. It wakes the subscribers, and logs and counts changes
// of status.
type changeNotifier struct {
	*common
	blocked *blocklist

	mu          sync.Mutex
	subscribers map[chan struct{}]struct{}

	joined, failed, left, flapped atomic.Uint64 // counts of such changes of other members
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

// changed wakes all subscribers, without blocking.
func (c *changeNotifier) changed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for channel := range c.subscribers {
		loop.Wake(channel)
	}
}

// statusChanged logs and counts a change of a member's status.
func (c *changeNotifier) statusChanged(r *record, before Status, lasted time.Duration) {
	if r.name != c.self.name {
		c.count(r.status, before, lasted)
	}
	c.logger.Debug("member status changed", "member", r.name, "from", before, "to", r.status)
	if r.status != Failed || before == Left || r.superseded { // markSuperseded logs its own warning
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

// renamed logs that a node has a new name, and blocks its old address for a while if memberlist
// still considers the old name alive. That can happen if a suspended host has lost its node ID to a
// clone. When the host resumes, the pool rejects it until the clone is gone.
func (c *changeNotifier) renamed(r, old *record) {
	c.logger.Info("a member was renamed", "member", r.name, "before", old.name, "address", r.addrPort())
	if at := old.addrPort(); old.listedAlive && !c.table.records.anyoneAt(at) {
		// If the process with the old name was only suspended and resumed now, memberlist would
		// keep listing the node under both names. Block that process's address until memberlist has
		// declared it dead.
		c.blocked.add(at, time.Now().Add(2*c.timing.failureTimeout(c.table.living())))
	}
}

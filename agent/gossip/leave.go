package gossip

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// departure announces this member's leave, and handles the leaves of other members. The table's
// mutex guards awaited.
type departure struct {
	*common
	snapshot *snapshot
	awaited  *leaveAcks // nil unless this member waits for acks of its leave
}

// leaveAcks tracks which members have acknowledged this member's leave.
type leaveAcks struct {
	pending  map[string]bool // members that have not acknowledged yet, by name
	servers  map[string]bool // live servers, whose acks are required
	received int
	done     chan struct{} // closed when enough acks have arrived
}

// newLeaveAcks returns a tracker that expects acks from the given members.
func newLeaveAcks(others []*record) *leaveAcks {
	t := &leaveAcks{pending: map[string]bool{}, servers: map[string]bool{}, done: make(chan struct{})}
	for _, r := range others {
		t.pending[r.name] = true
		if r.isServer() && r.status == Alive {
			t.servers[r.name] = true
		}
	}
	return t
}

// enough reports whether all live servers have acknowledged the leave, or any member if there is no
// server. The servers matter because they record the leave in the catalog.
func (t *leaveAcks) enough() bool {
	for name := range t.servers {
		if t.pending[name] {
			return false
		}
	}
	return t.received > 0
}

// leave implements [Pool.Leave].
func (d *departure) leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, d.timing.LeaveSettle)
	defer cancel()
	defer context.AfterFunc(d.tasks.ctx, cancel)()

	d.announce(leaveOwn)
	d.snapshot.saveWithin(d.timing.LeaveSettle / 4)
	backoff.Sleep(ctx, min(d.timing.GossipInterval/4, directGap/2))
	d.table.mu.Lock()
	awaited := newLeaveAcks(d.table.others())
	d.awaited = awaited
	others := len(awaited.pending)
	d.table.mu.Unlock()
	d.announce(leaveOwn | leaveFinal)
	announced := d.list.Load().Leave(min(d.timing.LeaveTimeout, d.timing.LeaveSettle))
	if others == 0 {
		return nil
	}
	select {
	case <-awaited.done:
		return nil
	case <-ctx.Done():
	}
	d.table.mu.Lock()
	defer d.table.mu.Unlock()
	d.awaited = nil
	if awaited.received == 0 {
		return errors.Join(fmt.Errorf("none of %d members acknowledged the leave within %s",
			others, d.timing.LeaveSettle), announced)
	}
	return nil
}

// announce marks this member as leaving, and sends a leave message with the given flags to all
// members.
func (d *departure) announce(flags byte) {
	d.table.mu.Lock()
	d.table.leaving = true
	m := d.table.newMessage(kindLeave, incarnationKey{d.self.name, d.self.incarnation})
	m.flags = flags
	d.table.applyLeave(d.table.records[d.self.name], m, time.Now())
	d.table.mu.Unlock()
	d.sendToAll(m)
}

// force implements [Pool.ForceLeave].
func (d *departure) force(name string, prune bool) error {
	d.table.mu.Lock()
	r := d.table.records[name]
	if r == nil || r.hidden() {
		d.table.mu.Unlock()
		return fmt.Errorf("cannot force %q to leave: %w", name, ErrNoSuchMember)
	}
	var flags byte
	if prune {
		flags = leavePrune
	}
	if name == d.self.name || (r.hasLeave() && r.flags|flags == r.flags) {
		d.table.mu.Unlock()
		return nil
	}
	m := d.table.newMessage(kindLeave, r.key())
	m.flags = flags | r.flags&leaveOwn
	d.table.applyLeave(r, m, time.Now())
	if prune {
		d.table.markChanged()
	}
	d.table.mu.Unlock()
	d.sendToAll(m)
	return nil
}

// receive applies a leave of another member, and reports whether it was new. The caller must hold
// the table's mutex.
func (d *departure) receive(m message) bool {
	now := time.Now()
	r := d.table.records.find(incarnationKey{m.name, m.incarnation})
	if r == nil {
		return d.table.keepEarlyLeave(m, now)
	}
	pruned := r.hidden()
	news := d.table.applyLeave(r, m, now)
	if news && r.hidden() != pruned {
		d.table.markChanged()
	}
	if final := leaveOwn | leaveFinal; news && m.flags&final == final && (d.self.server || len(d.table.servers.alive(m.name)) == 0) {
		// Acknowledge the leave. The leaving member waits for an acknowledgment from each server,
		// or from any member if there is no server.
		taken, to := d.table.newMessage(kindLeaveAck, r.key()), addresses([]*record{r})
		d.tasks.run(func() { d.send(to, taken) })
	}
	return news
}

// receiveAck records that another member has acknowledged this member's leave. The caller must hold
// the table's mutex.
func (d *departure) receiveAck(m message) {
	if m.name != d.self.name || m.incarnation != d.self.incarnation || d.awaited == nil {
		return
	}
	if r := d.table.records[m.from]; r != nil && d.awaited.pending[m.from] {
		delete(d.awaited.pending, m.from)
		d.awaited.received++
		if d.awaited.enough() {
			close(d.awaited.done)
			d.awaited = nil
		}
	}
}

// heardLately implements [Pool.HeardLately]. The caller must hold the table's mutex.
func (d *departure) heardLately() bool {
	for _, r := range d.table.records {
		if r.name != d.self.name && time.Since(r.heardAt) < d.timing.LeaveSettle+heardProbes*d.timing.ProbeInterval {
			return true
		}
	}
	return false
}

package zookeeper

import (
	"fmt"

	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/limit/memory"
	"github.com/muster-sd/muster/kv/znode"
)

var errSlowWatcher = fmt.Errorf("the client left more than %d bytes of watch events unread", maxNotificationBytes)

// notification is a watch event with its encoded frame. All connections that receive the event
// share that frame.
type notification struct {
	znode.Event
	frame *[]byte // encoded for the first recipient; nil until then
}

// notifications is a connection's queue of frames. The hub's lock guards it.
type notifications struct {
	frames []*[]byte
	bytes  int
	// unreserved is how many bytes the queue uses that reservations does not yet cover.
	unreserved   int
	reservations []*memory.Reservation
}

func (q *notifications) release() {
	for _, r := range q.reservations {
		r.Release()
	}
}

// take removes and returns the queued notifications.
func (w *watcher) take() notifications {
	q := w.queue
	w.queue = notifications{}
	return q
}

// notify queues a notification. It never waits for the client or for memory.
func (c *conn) notify(n *notification) {
	w, q := &c.watcher, &c.watcher.queue
	if q.bytes > maxNotificationBytes {
		c.close(errSlowWatcher)
	}
	if c.ctx.Err() != nil {
		return
	}
	if n.frame == nil {
		var e jute.Encoder
		e.Notification(n.Type, n.Path)
		n.frame = &e.Bytes
		q.unreserved += cap(e.Bytes)
	}
	q.frames, q.bytes = append(q.frames, n.frame), q.bytes+len(*n.frame)
	q.unreserved += pointerBytes
	if q.unreserved > memory.Small {
		r, err := c.server.config.Budget.Overdraw(memory.Claim{Bytes: q.unreserved, Abort: c.abort})
		if err != nil {
			c.close(err)
			return
		}
		q.reservations, q.unreserved = append(q.reservations, r), 0
	}
	c.server.counters.notifications.Add(1)
	if !w.scheduled {
		w.scheduled = true
		c.server.tasks.Go(c.sendNotifications)
	}
}

// sendNotifications sends the queued notifications, unless a reply has already sent them.
func (c *conn) sendNotifications() {
	c.outMu.Lock()
	defer c.outMu.Unlock()
	h := c.server.hub
	h.mu.Lock()
	q := c.watcher.take()
	c.watcher.scheduled = false
	h.mu.Unlock()
	c.appendNotifications(q)
	c.send()
}

// appendNotifications copies the notifications in q to the output buffer, and sends the buffer
// whenever it reaches notificationPiece bytes. The caller must hold c.outMu.
func (c *conn) appendNotifications(q notifications) {
	for _, frame := range q.frames {
		c.out.Bytes = append(c.out.Bytes, *frame...)
		if len(c.out.Bytes) >= notificationPiece {
			c.send()
		}
	}
	q.release()
}

package gossip

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

// eventKey identifies an event uniquely.
type eventKey struct {
	time, id uint64
	incarnationKey
}

// eventLog remembers recently delivered events, so that duplicates can be dropped.
type eventLog struct {
	seen   map[eventKey]struct{}
	ring   []eventKey
	next   int
	newest uint64
}

// addIfNew records an event and returns true, unless the event is a duplicate. It also returns
// false for an event that is so old that the log may have forgotten it.
func (l *eventLog) addIfNew(k eventKey) bool {
	if _, known := l.seen[k]; known || k.time+eventWindow < l.newest {
		return false
	}
	if l.seen == nil {
		l.seen = map[eventKey]struct{}{}
	}
	if len(l.ring) < maxEventsKept {
		l.ring = append(l.ring, k)
	} else {
		delete(l.seen, l.ring[l.next])
		l.ring[l.next] = k
		l.next = (l.next + 1) % len(l.ring)
	}
	l.seen[k] = struct{}{}
	l.newest = max(l.newest, k.time)
	return true
}

// events sends and receives the small application events that travel by gossip. The table's mutex
// guards log.
type events struct {
	*common
	crashes *crashDetector
	log     eventLog
	waiting chan message
	handler func(kind byte, clock uint64, payload []byte)
}

// broadcast sends an event to all members, this one included.
func (e *events) broadcast(kind byte, payload []byte) error {
	if len(payload) > MaxEvent {
		return fmt.Errorf("cannot broadcast an event of %d bytes: the limit is %d", len(payload), MaxEvent)
	}
	var id [8]byte
	_, _ = rand.Read(id[:])
	e.table.mu.Lock()
	m := e.table.newMessage(kindEvent, incarnationKey{e.self.name, e.self.incarnation})
	m.id, m.event, m.payload = binary.BigEndian.Uint64(id[:]), kind, append([]byte{}, payload...)
	e.enqueue(m)
	e.table.mu.Unlock()
	e.sendToAll(m)
	return nil
}

// directEvent is the value of a message's id field that marks an event for a single member. The
// recipient does not gossip such an event further.
const directEvent = 0

// sendTo sends an event to one member.
func (e *events) sendTo(to netip.AddrPort, kind byte, payload []byte) error {
	if len(payload) > MaxEvent {
		return fmt.Errorf("cannot send an event of %d bytes: the limit is %d", len(payload), MaxEvent)
	}
	e.table.mu.Lock()
	m := e.table.newMessage(kindEvent, incarnationKey{e.self.name, e.self.incarnation})
	e.table.mu.Unlock()
	m.id, m.event, m.payload = directEvent, kind, payload
	e.send([]memberlist.Address{{Addr: to.String()}}, m)
	return nil
}

// enqueue queues an event for the handler unless it is a duplicate, and reports whether it was new.
// It drops the event if the queue is full. The caller must hold the table's mutex.
func (e *events) enqueue(m message) bool {
	if !e.log.addIfNew(eventKey{m.time, m.id, incarnationKey{m.name, m.incarnation}}) {
		return false
	}
	select {
	case e.waiting <- m:
	default:
		if ok, suppressed := e.limit.allow("event queue", time.Now()); ok {
			e.logger.Warn("dropped an event: the queue is full", "limit", maxEventQueue, "suppressed", suppressed)
		}
	}
	return true
}

// deliver passes the queued events to the handler, one at a time, until the pool closes.
func (e *events) deliver() {
	for {
		select {
		case m := <-e.waiting:
			e.handler(m.event, m.time, m.payload)
		case <-e.tasks.ctx.Done():
			return
		}
	}
}

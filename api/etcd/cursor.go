package etcd

import (
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/muster-sd/muster/kv/etcd"
)

// watch is a client's subscription to a key or a range of keys. One Watch stream can carry many
// watches.
type watch struct {
	id int64
	selection
	// start is the requested start revision, or zero.
	start int64
	// from is the first revision whose events the watch must receive from the cursor that serves
	// it.
	from int64

	fragment, progress bool

	subscriber *subscriber
	cursor     *cursor
	// active is set if events were sent since the last progress interval.
	active bool
}

// selection determines which events a watch gets, and in which form.
type selection struct {
	span                      etcd.Span
	noPut, noDelete, previous bool
	// floor is the revision of the last compaction when the watch was created. Events in that
	// revision are sent without prev_kv.
	floor int64
}

func (w *watch) wants(v *etcd.Version) bool {
	return v.ModRevision >= w.from && !(v.Deleted() && w.noDelete) && !(!v.Deleted() && w.noPut)
}

// event is a change to a key. previous is the key's version before the change, and is set only if
// the watch has requested prev_kv.
type event struct{ change, previous *etcd.Version }

// size is an upper bound on the encoded size of e.
func (e event) size() int {
	if e.previous == nil {
		return e.change.Size()
	}
	return e.change.Size() + e.previous.Size()
}

func (e event) message() *mvccpb.Event {
	m := &mvccpb.Event{Kv: keyValue(e.change), PrevKv: keyValue(e.previous)}
	if e.change.Deleted() {
		m.Type = mvccpb.Event_DELETE
	}
	return m
}

// delivery holds the events for one watch.
type delivery struct {
	*watch
	events []event
}

// cursor is a position in the store's history of changes, from which a set of watches reads its
// events. Past and new events are read in the same way, so no watch needs a queue.
type cursor struct {
	// next is the first revision that has not been read.
	next    int64
	watches spanIndex
	// changed and changedUntil let the cursor skip revisions. Of the revisions below changedUntil,
	// only those listed in changed affect a watched key. A watch on few keys therefore need not
	// scan the whole history.
	changed      []int64
	changedUntil int64
}

func (c *cursor) add(w *watch) {
	w.cursor = c
	c.watches.add(w)
}

// read advances the cursor by a bounded number of whole revisions, and returns their events. A
// batch never ends in the middle of a revision, so deleting many keys at once produces one large
// batch.
func (c *cursor) read(t *etcd.Table) []delivery {
	var b eventBatch
	for c.skipUnchanged(); !c.watches.empty() && c.next <= t.Revision(); c.skipUnchanged() {
		if b.full() {
			return b.deliveries
		}
		c.readRun(t, &b)
	}
	c.next = max(c.next, t.Revision()+1)
	return b.deliveries
}

// skipUnchanged advances to the next revision that may concern the watches.
func (c *cursor) skipUnchanged() {
	for len(c.changed) > 0 && c.changed[0] < c.next {
		c.changed = c.changed[1:]
	}
	if len(c.changed) > 0 {
		c.next = c.changed[0]
	} else {
		c.next, c.changed = max(c.next, c.changedUntil), nil
	}
}

// readRun adds the events of consecutive revisions to b. It reads at least one revision, and stops
// when b is full or when c.changed may allow the cursor to skip ahead.
func (c *cursor) readRun(t *etcd.Table, b *eventBatch) {
	first := c.next
	for v := range t.Changes(first) {
		if v.ModRevision >= c.next && c.next > first && (b.full() || c.next < c.changedUntil) {
			return
		}
		c.next = v.ModRevision + 1
		b.add(t, v, &c.watches)
	}
	c.next = t.Revision() + 1
}

// eventBatch collects the events of one call of [cursor.read].
type eventBatch struct {
	deliveries []delivery
	positions  map[*watch]int
	// scanned counts the changes that were read. bytes is the size of the matching changes, each
	// counted once. events counts a change once for each watch that receives it.
	scanned, bytes, events int
}

func (b *eventBatch) full() bool {
	return b.scanned >= batchVersions || b.bytes >= batchBytes || b.events >= batchEvents
}

func (b *eventBatch) add(t *etcd.Table, v *etcd.Version, watches *spanIndex) {
	b.scanned++
	size := 0
	for w := range watches.matching(v.Key) {
		if !w.wants(v) {
			continue
		}
		e := event{change: v}
		if w.previous && v.ModRevision > w.floor {
			e.previous = t.Previous(v)
		}
		at, ok := b.positions[w]
		if !ok {
			if b.positions == nil {
				b.positions = map[*watch]int{}
			}
			at, b.positions[w], b.deliveries = len(b.deliveries), len(b.deliveries), append(b.deliveries, delivery{watch: w})
		}
		b.deliveries[at].events = append(b.deliveries[at].events, e)
		b.events, size = b.events+1, max(size, e.size())
	}
	b.bytes += size
}

package etcd

import (
	"iter"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/muster-sd/muster/kv/etcd"
)

// watch is one watch of a stream.
type watch struct {
	id   int64
	span etcd.Span
	// start is the requested start revision, or zero.
	start int64
	// from is the first revision that the watch needs from its cursor.
	from int64
	// floor is the compaction floor at the watch's creation. Events at it have no prev_kv.
	floor int64

	noPut, noDelete, previous, fragment, progress bool

	cursor *cursor
	// active is set if events were sent since the last progress interval.
	active bool
}

func (w *watch) wants(v *etcd.Version) bool {
	return v.ModRevision >= w.from && !(v.Deleted() && w.noDelete) && !(!v.Deleted() && w.noPut) && w.span.Contains(v.Key)
}

// event is a change with its messages, which the watches of a cursor share.
type event struct {
	*etcd.Version
	plain, withPrevious *mvccpb.Event
}

// cursor reads the history for a set of watches.
type cursor struct {
	// next is the first revision that has not been read.
	next int64
	// cover contains the spans of all watches. It shrinks only when the cursor is empty.
	cover  etcd.Span
	byKey  map[string][]*watch
	ranges []*watch
	// previous counts the watches that want prev_kv.
	previous int
}

func newCursor(next int64) *cursor { return &cursor{next: next, byKey: map[string][]*watch{}} }

func (c *cursor) empty() bool { return len(c.byKey)+len(c.ranges) == 0 }

func (c *cursor) add(w *watch) {
	if c.empty() {
		c.cover = w.span
	}
	w.cursor, c.cover = c, c.cover.Cover(w.span)
	if w.previous {
		c.previous++
	}
	if w.span.Single() {
		c.byKey[w.span.Key] = append(c.byKey[w.span.Key], w)
	} else {
		c.ranges = append(c.ranges, w)
	}
}

func (c *cursor) remove(w *watch) {
	if w.previous {
		c.previous--
	}
	if key := w.span.Key; !w.span.Single() {
		c.ranges = without(c.ranges, w)
	} else if c.byKey[key] = without(c.byKey[key], w); len(c.byKey[key]) == 0 {
		delete(c.byKey, key)
	}
}

func without(watches []*watch, w *watch) []*watch {
	if at := slices.Index(watches, w); at >= 0 {
		return slices.Delete(watches, at, at+1)
	}
	return watches
}

// read advances the cursor by a bounded number of whole revisions, and returns the events
// that its watches may want.
func (c *cursor) read(t *etcd.Table) (events []event) {
	if !c.empty() {
		c.next = t.SkipIdle(c.cover, c.next)
		scanned, size := 0, 0
		for v := range t.Changes(c.next) {
			if v.ModRevision >= c.next && (scanned >= batchVersions || size >= batchBytes) {
				return events
			}
			c.next = v.ModRevision + 1
			scanned++
			if c.byKey[v.Key] != nil || slices.ContainsFunc(c.ranges, func(w *watch) bool { return w.wants(v) }) {
				e := c.newEvent(t, v)
				events = append(events, e)
				size += v.Size() + len(e.withPrevious.GetPrevKv().GetValue())
			}
		}
	}
	c.next = max(c.next, t.Revision()+1)
	return events
}

func (c *cursor) newEvent(t *etcd.Table, v *etcd.Version) event {
	e := event{Version: v, plain: &mvccpb.Event{Kv: keyValue(v)}}
	if v.Deleted() {
		e.plain.Type = mvccpb.Event_DELETE
	}
	if c.previous > 0 {
		e.withPrevious = &mvccpb.Event{Type: e.plain.Type, Kv: e.plain.Kv, PrevKv: keyValue(t.Previous(v))}
	}
	return e
}

// distribute yields the watches that may want some of the events, each with its candidates.
func (c *cursor) distribute(events []event) iter.Seq2[*watch, []event] {
	return func(yield func(*watch, []event) bool) {
		if len(events) == 0 {
			return
		}
		for _, w := range c.ranges {
			if !yield(w, events) {
				return
			}
		}
		byKey := map[string][]event{}
		for _, e := range events {
			if c.byKey[e.Key] != nil {
				byKey[e.Key] = append(byKey[e.Key], e)
			}
		}
		for key, events := range byKey {
			for _, w := range c.byKey[key] {
				if !yield(w, events) {
					return
				}
			}
		}
	}
}

// messages returns the events that w wants, in the form that it asked for.
func (w *watch) messages(events []event) (out []*mvccpb.Event) {
	for _, e := range events {
		switch {
		case !w.wants(e.Version):
		case w.previous && e.ModRevision > w.floor:
			out = append(out, e.withPrevious)
		default:
			out = append(out, e.plain)
		}
	}
	return out
}

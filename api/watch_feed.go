package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// feeds holds the running feeds. Change streams share a [feed] if they have the same watches and
// their ACLs let them see the same data.
type feeds struct {
	mu       sync.Mutex
	open     map[string]*feed
	payloads *cache.Cache[payloadKey, *payload]
}

// feed runs one blocking query on behalf of several identical change streams, its subscribers. It
// appends the resulting events to a linked list, which each subscriber traverses at its own pace.
type feed struct {
	h          *Handler
	key        string
	watches    *watchSet
	visibility string

	ctx   context.Context // done when the subscribers have to stop
	end   context.CancelFunc
	ended chan struct{} // closed when run returns

	readers int // number of subscribers; guarded by feeds.mu

	progress  atomic.Pointer[feedProgress]       // nil before the first result
	interrupt atomic.Pointer[context.CancelFunc] // cancels the running query

	mu            sync.Mutex
	first, last   *link // the oldest and the newest retained event
	retainedBytes int   // total size of the retained events
	comment       *time.Timer
}

// link is an element of a feed's linked list of events. It holds one encoded event, or a failure.
type link struct {
	index uint64
	event []byte
	// failure is the error that a subscriber gets when it reaches this link. The subscriber must
	// then leave the feed. failure is nil for an ordinary event.
	failure error
	next    atomic.Pointer[link]
	readers atomic.Int64  // number of subscribers positioned at this link
	ready   chan struct{} // closed when next is set
}

func newLink(index uint64, event []byte) *link {
	return &link{index: index, event: event, ready: make(chan struct{})}
}

const keepAliveComment = ":\n\n"

// size returns the bytes that l counts towards the limits of its feed.
func (l *link) size() int {
	if string(l.event) == keepAliveComment {
		return commentBytes
	}
	return len(l.event)
}

// join subscribes a stream to the feed for its watches, and starts that feed if necessary. The
// stream has all events up to b.index. join returns the feed and the subscriber's position in the
// feed's list. It returns nil if the feed has already discarded events after b.index.
func (all *feeds) join(h *Handler, w *watchSet, b *streamStart) (*feed, *link) {
	key := w.key(b.visibility)
	all.mu.Lock()
	defer all.mu.Unlock()
	if f := all.open[key]; f != nil && f.ctx.Err() == nil {
		l := f.at(b.index)
		if l == nil {
			return nil, nil
		}
		f.readers++
		return f, l
	}
	f := &feed{h: h, key: key, watches: w, visibility: b.visibility, ended: make(chan struct{}), readers: 1, first: newLink(b.index, nil)}
	f.last = f.first
	f.first.readers.Add(1)
	f.ctx, f.end = context.WithCancel(context.Background())
	f.mu.Lock()
	f.comment = time.AfterFunc(commentInterval, func() { f.add(newLink(0, []byte(keepAliveComment))) })
	f.mu.Unlock()
	if all.open == nil {
		all.open = map[string]*feed{}
	}
	all.open[key] = f
	go f.run(b.index)
	return f, f.first
}

// leave removes a subscriber from the feed. If that was the last subscriber, leave stops the feed
// and waits for it to end.
func (f *feed) leave() {
	f.h.feeds.mu.Lock()
	f.readers--
	over := f.readers == 0
	if over {
		f.close()
	}
	f.h.feeds.mu.Unlock()
	if over {
		f.end()
		<-f.ended
	}
}

// close prevents new subscriptions to the feed. The caller must hold feeds.mu.
func (f *feed) close() {
	if f.h.feeds.open[f.key] == f {
		delete(f.h.feeds.open, f.key)
	}
}

// run repeatedly queries the changes after the index since, and appends them as events, until the
// feed ends.
func (f *feed) run(since uint64) {
	defer close(f.ended)
	defer f.comment.Stop()
	o := f.watches.options
	lastEvent := since
	for woken := false; f.ctx.Err() == nil; {
		ctx, cancel := f.ctx, context.CancelFunc(func() {})
		o.Index, o.Wait = 0, 0
		if !woken {
			o.Index, o.Wait = since, feedWait
			ctx, cancel = f.wakeable()
		}
		a, meta, err := f.watches.changes(ctx, f.h.Store, o, since, f.visibility)
		woken = err != nil && ctx.Err() != nil
		if cancel(); woken {
			continue
		}
		var links []*link
		if err == nil {
			links, err = f.h.changeEvents(f.watches, a.Steps, f.visibility)
		}
		switch mvcc.CodeOf(err) {
		case 0:
			f.add(links...)
			if since = max(since, a.Index); len(links) > 0 {
				lastEvent = links[len(links)-1].index
			}
			meta.Index = a.Index
			f.progress.Store(&feedProgress{consumer.VersionOf(meta), lastEvent})
		case mvcc.Denied:
			f.end()
		case mvcc.Compacted, mvcc.TooLarge:
			f.h.feeds.mu.Lock()
			f.close()
			f.h.feeds.mu.Unlock()
			f.add(&link{index: since, failure: err})
			return
		default:
			backoff.Sleep(f.ctx, feedPause)
		}
	}
}

// add appends links to the feed's list, and then discards old events. It keeps maxJoinBacklog bytes
// of events, or more if a subscriber still needs them, but never more than maxBehind bytes. A
// subscriber whose next event was discarded gets errBehind.
func (f *feed) add(links ...*link) {
	if len(links) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, l := range links {
		if l.index == 0 {
			l.index = f.last.index
		}
		f.retainedBytes += l.size()
		if i > 0 {
			links[i-1].next.Store(l)
		}
	}
	before := f.last
	f.last = links[len(links)-1]
	before.next.Store(links[0])
	close(before.ready)
	for f.retainedBytes > maxBehind || (f.retainedBytes > maxJoinBacklog && f.first.readers.Load() == 0) {
		old := f.first
		f.first = old.next.Load()
		f.retainedBytes -= f.first.size()
		if f.retainedBytes+f.first.size() > maxBehind {
			old.next.Store(&link{failure: errBehind})
		}
	}
	if f.ctx.Err() == nil {
		f.comment.Reset(commentInterval)
	}
}

// at returns the link from which a new subscriber receives the events after index, and counts the
// subscriber at that link. It returns nil if some of those events may have been discarded.
func (f *feed) at(index uint64) *link {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.first
	if index < l.index {
		return nil
	}
	for next := l.next.Load(); next != nil && next.failure == nil && next.index <= index; next = l.next.Load() {
		l = next
	}
	l.readers.Add(1)
	return l
}

// send writes the initial events in b to the stream, and then the feed's events after the link l.
// It returns errEnded if the stream has ended. Any other error means that the subscriber must leave
// the feed, and then catch up or start again from the current state.
func (f *feed) send(out *stream, b *streamStart, l *link, sent *delivery) error {
	defer context.AfterFunc(f.ctx, out.end)()
	defer func() { l.readers.Add(-1) }()
	for _, write := range b.events {
		if write(out) != nil {
			return errEnded
		}
	}
	// Free the initial events. They can be large, and the stream may stay open for a long time.
	b.events = nil
	for {
		next := l.next.Load()
		if next == nil {
			if out.flush() != nil {
				return errEnded
			}
			sent.flushed.Store(max(l.index, b.index))
			select {
			case <-l.ready:
				continue
			case <-out.ctx.Done():
				return errEnded
			}
		}
		if next.failure != nil {
			b.index = max(b.index, next.index)
			return next.failure
		}
		next.readers.Add(1)
		l.readers.Add(-1)
		l = next
		if l.index <= b.index && l.event[0] != ':' {
			continue
		}
		if _, err := out.Write(l.event); err != nil {
			return errEnded
		}
	}
}

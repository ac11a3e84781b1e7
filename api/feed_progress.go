package api

import (
	"context"
	"sync/atomic"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
)

// feedProgress says how far a feed has read.
type feedProgress struct {
	consumer.Version
	// lastEvent is the index of its last event. Up to Index, the watched items have not changed since.
	lastEvent uint64
}

// delivery says how far a stream has been written to its client, which acknowledges nothing.
type delivery struct {
	feed *feed
	// start is the version of the stream's first events, and flushed the index of the last one that was sent, or zero.
	start   consumer.Version
	flushed atomic.Uint64
}

// version returns the latest version whose events the client has been sent.
func (d *delivery) version() consumer.Version {
	v := d.start
	v.Index = d.flushed.Load()
	if v.Index == 0 {
		return consumer.Version{}
	}
	if p := d.feed.progress.Load(); p != nil && p.lastEvent <= v.Index && p.Cluster == v.Cluster && p.Recovery == v.Recovery {
		v.Index = max(v.Index, p.Index)
	}
	return v
}

// recordStream records the client of a stream as a consumer of each watched service, until done is called.
func (c *call) recordStream(w *watchSet, d *delivery) (done func()) {
	var ends []func()
	if l, ok := c.lookup(w.options, consumer.Stream); ok {
		for _, f := range w.items {
			if f.Kind == health.FollowService {
				l.Service, l.Tags = f.Name, consumer.JoinTags(c.filterTags)
				ends = append(ends, c.h.Consumers.Streaming(l, d.version, d.feed.wake))
			}
		}
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// wakeable returns the context for a feed's next query.
func (f *feed) wakeable() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(f.ctx)
	f.interrupt.Store(&cancel)
	return ctx, cancel
}

// wake makes a feed read the current index, which can rise without an event.
func (f *feed) wake() {
	if cancel := f.interrupt.Load(); cancel != nil {
		(*cancel)()
	}
}

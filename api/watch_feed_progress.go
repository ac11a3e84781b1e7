package api

import (
	"context"
	"sync/atomic"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
)

// feedProgress records the version of the state up to which a feed has read changes.
type feedProgress struct {
	consumer.Version
	// lastEvent is the index of the feed's last event. The watched items did not change between
	// lastEvent and Index.
	lastEvent uint64
}

// delivery tracks which events of a change stream have been written to the client. Clients do not
// acknowledge events, so an event counts as delivered once it is flushed.
type delivery struct {
	feed *feed
	// start is the version of the stream's initial events. flushed is the index of the last event
	// that was sent, or zero if none was sent yet.
	start   consumer.Version
	flushed atomic.Uint64
}

// version returns the latest version of the state for which the client has been sent all events.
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

// recordStream records the client of a change stream as a consumer of each service that it watches.
// The caller must call done when the client stops receiving events from the feed.
func (c *call) recordStream(w *watchSet, d *delivery) (done func()) {
	var ends []func()
	if l, ok := c.lookup(w.options, consumer.Stream); ok {
		for _, f := range w.items {
			if f.Kind == health.WatchService {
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

// wakeable returns the context for a feed's next blocking query. [feed.wake] cancels that context.
func (f *feed) wakeable() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(f.ctx)
	f.interrupt.Store(&cancel)
	return ctx, cancel
}

// wake interrupts the feed's blocking query, so that the feed reads the current index. The index
// can rise without a change to the watched items, which a blocking query would not report.
func (f *feed) wake() {
	if cancel := f.interrupt.Load(); cancel != nil {
		(*cancel)()
	}
}

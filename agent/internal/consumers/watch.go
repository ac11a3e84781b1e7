package consumers

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

// watch is the part of a row for blocking queries and streams.
type watch struct {
	// sent is the version of the last response, which the client has not necessarily acknowledged.
	sent consumer.Version
	// open holds the running requests. The limits on connections and streams bound it.
	open []*request
	// In a watch of the whole catalog, polled is when the client last read any service. Such reads come in series.
	// The latest began at seriesBegan, and the one before it ended at seriesEnded.
	polled, seriesBegan, seriesEnded time.Duration
	// wokenFor is the highest index for which a wait has woken that watch.
	wokenFor uint64
}

// request is a running blocking query or stream.
type request struct {
	// since is when it began or was last woken.
	since time.Duration
	has   func() consumer.Version
	wake  func()
	// position is its index in watch.open.
	position int
}

func (r *row) isOpen() bool { return r.watch != nil && len(r.watch.open) > 0 }

func (r *row) begin(q *request) {
	if r.watch == nil {
		r.watch = &watch{}
	}
	q.position, r.watch.open = len(r.watch.open), append(r.watch.open, q)
	r.last, r.empty = q.since, false
}

func (r *row) end(q *request, now time.Duration) {
	open := r.watch.open
	last := len(open) - 1
	open[q.position], open[last].position = open[last], q.position
	r.watch.open = slices.Delete(open, last, last+1)
	if last == 0 {
		r.watch.open = nil
	}
	r.receive(q.has())
	r.last = now
}

// acknowledged returns the version that the index of a blocking query stands for. An index that this agent has not
// sent to the client proves nothing: it may be from another generation or endpoint, or belong to a held result.
func (r *row) acknowledged(index uint64) consumer.Version {
	switch {
	case r.watch != nil && r.watch.sent.Index == index:
		return r.watch.sent
	case r.has.Index == index:
		return r.has
	}
	return consumer.Version{}
}

// Blocked records a blocking query.
func (t *Table) Blocked(l consumer.Lookup, index uint64, wake func()) (done func(consumer.Version, bool)) {
	k := t.keyOf(&l)
	t.mu.Lock()
	defer t.mu.Unlock()
	r, denied := t.findOrCreate(k, &l)
	if denied {
		return func(v consumer.Version, empty bool) {
			if !empty { // the token has been granted the service meanwhile
				t.Served(l, v, false, 0)
			}
		}
	}
	if r == nil {
		end := t.openGap(k.service)
		return func(consumer.Version, bool) { end() }
	}
	has, now := r.acknowledged(index), t.now()
	if !r.isOpen() && r.polled >= r.last && now-r.polled < watchGap && index == r.has.Index {
		r.polled = 0 // that request was the start of this watch
	}
	q := &request{since: now, has: func() consumer.Version { return has }, wake: wake}
	r.begin(q)
	return func(v consumer.Version, _ bool) {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.end(q, t.now())
		r.watch.sent = v
	}
}

// Streaming records a subscription.
func (t *Table) Streaming(l consumer.Lookup, has func() consumer.Version, wake func()) (done func()) {
	k := t.keyOf(&l)
	t.mu.Lock()
	defer t.mu.Unlock()
	r, denied := t.findOrCreate(k, &l)
	if denied {
		return func() {}
	}
	if r == nil {
		return t.openGap(k.service)
	}
	q := &request{since: t.now(), has: has, wake: wake}
	r.begin(q)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.end(q, t.now())
	}
}

func (t *Table) findOrCreate(k key, l *consumer.Lookup) (_ *row, denied bool) {
	if r := t.rows.find(t.hash(k)); r != nil {
		return r, false
	}
	// xDS has authorized its subscription itself, and keeps it while the ACL down policy denies the token.
	return t.create(k, l, l.Channel != consumer.XDS)
}

// openGap records a request for which there is no room. The caller holds t.mu.
func (t *Table) openGap(service uint64) (end func()) {
	g := t.gapOf(service)
	g.open++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		g.open--
		g.extend(t.now())
	}
}

// catalogWatch returns the row of a client's watch of the whole catalog, or nil.
func (t *Table) catalogWatch(client uint64) *row {
	if r := t.rows.find(t.hash(key{client: client, service: t.catalog})); r != nil && r.watch != nil {
		return r
	}
	return nil
}

// runningCatalogWatch is like catalogWatch, but returns nil for a watch that has ended.
func (t *Table) runningCatalogWatch(client uint64, now time.Duration) *row {
	if all := t.catalogWatch(client); all != nil && (all.isOpen() || now-all.last < watchGap) {
		return all
	}
	return nil
}

func (t *Table) notePoll(client uint64, now time.Duration) {
	all := t.catalogWatch(client)
	if all == nil {
		return
	}
	w := all.watch
	if now-w.polled > watchGap {
		w.seriesEnded, w.seriesBegan = w.polled, now
	}
	w.polled = now
}

// skipped returns for how long the client of a catalog watch has not read a service that it last read at some time. The
// pause before a series counts only once that has ended, because the client may be about to read the service.
func (w *watch) skipped(last, now time.Duration) time.Duration {
	if now-w.polled > watchGap {
		return max(0, w.polled-last)
	}
	return max(0, w.seriesEnded-last, w.polled-max(last, w.seriesBegan))
}

// silence returns for how long a client has shown no interest in the service of a row. One that watches the whole
// catalog polls its services only after a change, so only the time in which it has read other services counts.
func (t *Table) silence(r *row, now time.Duration) time.Duration {
	if r.isOpen() {
		return 0
	}
	if r.watch == nil && !r.empty {
		if all := t.runningCatalogWatch(r.client, now); all != nil {
			return all.watch.skipped(r.last, now)
		}
	}
	return now - r.last
}

// ignored returns for how long the client of a catalog watch has known of the target's change without repeating the query
// of a row. A client that follows the checks hears of an instance that becomes unavailable, so a watch that has not
// reported that is about other checks, and is woken. It may well miss a removal, and then still uses the instance.
func (t *Table) ignored(r *row, want target, now time.Duration) time.Duration {
	all := t.runningCatalogWatch(r.client, now)
	if all == nil || r.label == nil {
		return 0
	}
	switch w := all.watch; {
	case r.label.toldIndex >= want.Index:
	case want.isMetBy(w.sent):
		r.label.told, r.label.toldIndex = now, want.Index
	default:
		if want.InCatalog && w.wokenFor < want.Index && all.isOpen() {
			w.wokenFor = want.Index
			for _, q := range w.open {
				if q.wake != nil {
					q.wake()
				}
			}
		}
		return 0
	}
	return now - max(r.label.told, r.last)
}

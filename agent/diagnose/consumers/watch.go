package consumers

import (
	"slices"
	"time"

	"github.com/muster-sd/muster/catalog/consumer"
)

// watch holds the fields of a row that only blocking queries and streams need.
type watch struct {
	// sent is the version of the last response, which the client has not necessarily acknowledged.
	sent consumer.Version
	// open holds the running requests. Its length needs no limit here, because the agent limits
	// connections and streams.
	open []*request
	// These fields are used only for a client that watches the whole catalog. Such a client polls
	// its services in a burst, called a series, after each change. polled is when it last polled
	// any service. The latest series began at seriesBegan, and the previous series ended at
	// seriesEnded.
	polled, seriesBegan, seriesEnded time.Duration
	// wokenFor is the highest Raft index that the agent has tried to deliver by waking this watch
	// of the whole catalog. It prevents a second wake-up for the same index.
	wokenFor uint64
}

// request is a running blocking query or stream.
type request struct {
	// since is when the request began, or when the agent last woke it to deliver a newer index.
	since time.Duration
	has   func() consumer.Version
	wake  func()
	// position is the request's index in watch.open.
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

// acknowledged returns the version that a client proves to have by sending index in a blocking
// query. It returns the zero version unless this agent has sent the client that index. Any other
// index may come from another cluster, another endpoint, or a cached result with instances that the
// servers have lost. Such a combined result has no version.
func (r *row) acknowledged(index uint64) consumer.Version {
	switch {
	case r.watch != nil && r.watch.sent.Index == index:
		return r.watch.sent
	case r.has.Index == index:
		return r.has
	}
	return consumer.Version{}
}

// Blocked records the start of a blocking query with the given index. The table may call the
// function wake to make the query return early. When the query ends, the caller must call the
// returned function with the version of the response, and whether the response was empty.
func (t *Table) Blocked(l consumer.Lookup, index uint64, wake func()) (done func(consumer.Version, bool)) {
	k := t.keyOf(&l)
	t.mu.Lock()
	defer t.mu.Unlock()
	r, denied := t.findOrCreate(k, &l)
	if denied {
		return func(v consumer.Version, empty bool) {
			// The response has instances, so the token must have gained access to the service while
			// the query was blocked. Record the client now.
			if !empty {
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
		// A client that uses blocking queries begins with one ordinary request, to get its first
		// index. Do not count that request as a poll.
		r.polled = 0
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

// Streaming records the start of a subscription. The first callback returns the version that the
// client has received. The table may call the second callback, wake, if that version is outdated.
// The caller must call the returned function when the subscription ends.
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
	// Record an xDS subscription even if its token is denied. The xDS server has already authorized
	// it, and keeps it open while the ACL down policy denies the token.
	return t.create(k, l, l.Channel != consumer.XDS)
}

// openGap records that a running blocking query or stream has no row, because the table is full.
// The caller must hold t.mu. When the request ends, the caller must call the returned function
// without holding t.mu.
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
//
// A client that watches only the list of service names is not recorded as such a watcher, because a
// drain does not change that list. Spring Cloud Consul is an example: only its polls are recorded,
// so it becomes idle like any other silent client.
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

// skipped returns for how long a client has kept polling other services without polling one
// particular service. The first argument is when the client last polled that service.
//
// The client watches the whole catalog, and polls its services in a burst after each change. The
// pause before the latest burst counts only once that burst has ended, because the client may be
// just about to poll the service.
func (w *watch) skipped(last, now time.Duration) time.Duration {
	if now-w.polled > watchGap {
		return max(0, w.polled-last)
	}
	return max(0, w.seriesEnded-last, w.polled-max(last, w.seriesBegan))
}

// silence returns for how long the client of a row has shown no interest in the row's service. A
// client that watches the whole catalog polls its services only after a change. For such a client,
// only the time in which it has polled other services counts.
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

// ignored applies to a client that watches all checks. It returns for how long that client has
// known of the required version without repeating the query in r. It returns zero if the client has
// not been sent that version's index.
//
// An instance that becomes unavailable changes its checks. If the watch has not reported that
// change, the watch must be filtered to other checks, so this method wakes it once to deliver the
// new index.
//
// The method does not wake the watch if the instance was removed instead of becoming unavailable. A
// watch can miss a removal, and its client then still uses the instance, so the client must keep
// counting as outdated.
func (t *Table) ignored(r *row, want target, now time.Duration) time.Duration {
	all := t.runningCatalogWatch(r.client, now)
	if all == nil || r.label == nil {
		return 0
	}
	switch w := all.watch; {
	case r.label.notifiedIndex >= want.Index:
	case want.isMetBy(w.sent):
		r.label.notifiedAt, r.label.notifiedIndex = now, want.Index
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
	return now - max(r.label.notifiedAt, r.last)
}

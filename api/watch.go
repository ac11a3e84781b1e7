package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/catalog/consumer"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// watchTypes lists the types of watches, in the order in which the events of one log entry are
// sent.
var watchTypes = []struct {
	parameter string
	kind      int
	named     bool
}{
	{"health", health.WatchService, true},
	{"key", health.WatchKey, true},
	{"prefix", health.WatchPrefix, true},
	{"services", health.WatchServices, false},
	{"nodes", health.WatchNodes, false},
}

// watchSet holds the watches of one change stream. A watch selects one thing to follow, such as a
// service or a key.
type watchSet struct {
	items   []health.Watched
	labels  []string // for each item, the Watch field of its events
	options mvcc.ReadOptions
	// contentParams encodes the request parameters, other than the watches, that affect the content
	// of events.
	contentParams string
	rows          rowFilter
	// fallbacks lists the watches whose names begin with a slash, and that also watch the name
	// without the slash. Each element is a position in items.
	fallbacks []int
}

// parseWatches parses the watches of a request. Duplicates count once.
func (c *call) parseWatches() (*watchSet, error) {
	w := &watchSet{}
	kinds, seen := 0, map[health.Watched]bool{}
	for _, f := range watchTypes {
		if !c.has(f.parameter) {
			continue
		}
		kinds++
		if !f.named {
			w.add(health.Watched{Kind: f.kind}, f.parameter)
			continue
		}
		for _, name := range c.query[f.parameter] {
			if name == "" && f.kind != health.WatchPrefix {
				return nil, badRequest("Missing name: %s= requires a value", f.parameter)
			}
			if watch := (health.Watched{Kind: f.kind, Name: name}); !seen[watch] {
				seen[watch] = true
				w.add(watch, f.parameter+"="+name)
			}
		}
	}
	if len(w.items) == 0 {
		return nil, badRequest("Nothing to watch: specify at least one of health=SERVICE, key=KEY, prefix=PREFIX, services or nodes")
	}
	if len(w.items) > maxWatches {
		return nil, badRequest("A stream supports at most %d watches, got %d", maxWatches, len(w.items))
	}
	for _, name := range []string{"index", "hash", "consistent", "at"} {
		if c.has(name) {
			return nil, badRequest("Conflicting parameter %q: a stream sends the current state and then each change. To resume after an event, send its ID in the Last-Event-ID header", name)
		}
	}
	var err error
	w.options, err = c.readOptions()
	if err != nil {
		return nil, err
	}
	w.options.Wait = 0
	return w, c.readRows(w, kinds)
}

func (w *watchSet) add(f health.Watched, label string) {
	w.items, w.labels = append(w.items, f), append(w.labels, label)
}

// readRows parses the parameters passing and filter, which select the rows that events contain.
// kinds is the number of different watch types in the request.
func (c *call) readRows(w *watchSet, kinds int) error {
	passing, err := c.passing()
	if err != nil {
		return err
	}
	w.rows = rowFilter{datacenter: c.shownDatacenter(), translate: c.translates(c.datacenter()), passing: passing, host: c.host(passing)}
	w.contentParams = strconv.FormatBool(passing) + " " + w.rows.datacenter + " " + c.value("filter")
	if !w.rows.host.IsValid() { // the address itself must not count, because a stream can resume at another agent
		w.contentParams = "all hosts " + w.contentParams
	}
	if c.value("filter") == "" {
		return nil
	}
	if kinds > 1 {
		return badRequest("A filter requires watches of a single type, got %d types: %s", kinds, strings.Join(w.labels, ", "))
	}
	switch w.items[0].Kind {
	case health.WatchService:
		w.rows.entry, err = readFilter[serviceEntry](c)
	case health.WatchNodes:
		w.rows.node, err = readFilter[node](c)
	case health.WatchServices:
		w.items[0].Kind = health.WatchInstances // the filter applies to instances
		w.rows.instance, err = readFilter[instance](c)
	default:
		return badRequest("A filter applies only to services and nodes; select keys with key= or prefix=")
	}
	if err != nil {
		return badRequest("%v", err)
	}
	return nil
}

// eventID is the ID of a server-sent event. It identifies the event by its Raft index and its
// watch, so that a client can resume the stream after that event.
type eventID struct {
	index uint64
	watch int // position in the watchSet, from 1; 0 for a reset
	// fingerprint is a hash of the watches, the caller's ACL visibility and the event type.
	fingerprint string
}

func (id eventID) String() string {
	return strconv.FormatUint(id.index, 10) + "." + strconv.Itoa(id.watch) + "-" + id.fingerprint
}

// readEventID parses a Last-Event-ID header. It returns false if the ID is invalid, in which case
// the stream starts from the current state.
func readEventID(text string) (eventID, bool) {
	position, fingerprint, _ := strings.Cut(text, "-")
	index, of, _ := strings.Cut(position, ".")
	var id eventID
	var err, errOf error
	id.index, err = strconv.ParseUint(index, 10, 64)
	id.watch, errOf = strconv.Atoi(of)
	id.fingerprint = fingerprint
	return id, err == nil && errOf == nil && id.index > 0 && id.watch >= 0
}

// fingerprint returns the hash that ends the IDs of this stream's events of the given type. It lets
// a resumed stream detect that its watches or permissions have changed. visibility identifies what
// the caller's ACLs allow it to see (see [health.Changed.Sight]).
func (w *watchSet) fingerprint(kind, visibility string) string {
	h := sha256.New()
	for _, text := range append([]string{kind, visibility, w.contentParams}, w.labels...) {
		h.Write(strconv.AppendInt(nil, int64(len(text)), 10))
		h.Write([]byte(" " + text))
	}
	return hex.EncodeToString(h.Sum(nil)[:4])
}

// key returns the key of this stream's feed. Streams with the same key receive identical events.
func (w *watchSet) key(visibility string) string {
	o := w.options
	return strings.Join([]string{w.fingerprint("", visibility), o.Token, o.Datacenter, o.Mode.String(), o.MaxStale.String(), w.contentParams, strings.Join(w.labels, "\x00")}, "\x00")
}

// streamStart holds the events that a change stream sends before it joins a feed, and the Raft
// index that those events bring the client up to.
type streamStart struct {
	events     []pendingEvent
	index      uint64
	visibility string
	meta       mvcc.Meta
}

// resume returns the events that a reconnecting client has missed since the event id.
func (w *watchSet) resume(c *call, id eventID) (*streamStart, error) {
	b := &streamStart{index: id.index}
	if id.watch < len(w.items) {
		// The client's last event did not belong to the last watch of the stream. The client may
		// therefore lack the initial state of the later watches, or their changes from the same log
		// entry.
		if err := w.catchUp(c, b, 0); err != nil {
			return nil, err
		}
		if id.fingerprint == w.fingerprint(eventState, b.visibility) {
			return b, w.restOfState(c, b, id)
		}
		b = &streamStart{index: id.index}
	}
	sent := 0
	// The log entry of the client's last event may also have changed later watches, so read that
	// entry again.
	if id.watch < len(w.items) {
		b.index--
		sent = id.watch
	}
	if err := w.catchUp(c, b, sent); err != nil {
		return nil, err
	}
	if id.fingerprint != w.fingerprint(eventChange, b.visibility) && id.fingerprint != w.fingerprint(eventState, b.visibility) {
		return nil, &mvcc.Error{Code: mvcc.Compacted, Text: "Last-Event-ID belongs to a stream with different watches or permissions"}
	}
	return b, nil
}

// optionsAt returns the options for a point-in-time read at index. The read is never a stale read,
// because a lagging server may not have reached the index yet.
func (w *watchSet) optionsAt(index uint64) mvcc.ReadOptions {
	o := w.options
	o.Mode, o.AsOf.Index = mvcc.Default, index
	return o
}

// restOfState handles a client that disconnected while it was receiving the initial state. It
// prepends to b the state events of the watches after id.watch, as of id.index.
func (w *watchSet) restOfState(c *call, b *streamStart, id eventID) error {
	a, _, err := w.changes(c.r.Context(), c.h.Store, w.optionsAt(id.index), 0, b.visibility)
	if err != nil {
		return err
	}
	var steps []health.Step
	for _, s := range a.Steps {
		if s.Of >= id.watch {
			s.Index = id.index
			steps = append(steps, s)
		}
	}
	b.events = append(c.h.stateEvents(w, steps, b.visibility), b.events...)
	return nil
}

// catchUp appends the change events after b.index to b, and advances b.index. One log entry can
// cause an event for each watch, and the client may have received only some events of the next
// entry. The argument sent says how many watches that covers, and catchUp skips their events.
func (w *watchSet) catchUp(c *call, b *streamStart, sent int) error {
	a, meta, err := w.changes(c.r.Context(), c.h.Store, w.options, max(b.index, 1), b.visibility)
	if mvcc.CodeOf(err) == mvcc.TooLarge {
		return errBehind
	}
	if err != nil {
		return err
	}
	steps := a.Steps
	for len(steps) > 0 && steps[0].Index == b.index+1 && steps[0].Of < sent {
		steps = steps[1:]
	}
	links, err := c.h.changeEvents(w, steps, a.Sight)
	if err != nil {
		return err
	}
	for _, l := range links {
		b.events = append(b.events, encodedEvent(l.event))
	}
	if a.Index < b.index && meta.Mode != mvcc.Stale {
		return &mvcc.Error{Code: mvcc.Compacted, Text: fmt.Sprintf("Last-Event-ID is newer than the current index %d", a.Index)}
	}
	b.index, b.visibility, b.meta = max(a.Index, b.index), a.Sight, meta
	return nil
}

// errBehind is the reason that a slow client is given when its stream is reset to the current
// state.
var errBehind = &mvcc.Error{Code: mvcc.Compacted, Text: "the client fell more than 4 MiB behind"}

// begin returns the current state of all watches, preceded by a reset event if reason is set.
func (w *watchSet) begin(c *call, reason string) (*streamStart, error) {
	a, meta, err := w.changes(c.r.Context(), c.h.Store, w.options, 0, "")
	if err != nil {
		return nil, err
	}
	b := &streamStart{index: a.Index, visibility: a.Sight, meta: meta}
	if reason != "" {
		id := eventID{a.Index, 0, w.fingerprint(eventState, a.Sight)}
		b.events = append(b.events, resetEvent(id, reason))
	}
	b.events = append(b.events, c.h.stateEvents(w, a.Steps, a.Sight)...)
	return b, nil
}

// start returns the first events of a stream. If the stream can resume after lastID, these are the
// changes since that event. Otherwise they are the current state of all watches.
func (w *watchSet) start(c *call, lastID string) (*streamStart, error) {
	if err := w.addFallbacks(c); err != nil {
		return nil, err
	}
	id, ok := readEventID(lastID)
	if !ok || id.watch == 0 {
		return w.begin(c, "")
	}
	b, err := w.resume(c, id)
	if mvcc.CodeOf(err) == mvcc.Compacted {
		return w.begin(c, err.Error())
	}
	return b, err
}

// temporary reports whether the request that caused an error may succeed when it is repeated.
func temporary(err error) bool {
	return err != nil && !slices.Contains([]mvcc.Code{mvcc.Denied, mvcc.Invalid, mvcc.TooLarge, mvcc.NoPath}, mvcc.CodeOf(err))
}

// eventStream starts a response of server-sent events.
func (c *call) eventStream(ctx context.Context) *stream {
	c.w.Header().Set("Cache-Control", "no-store")
	c.w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise buffer the events
	return c.stream(ctx, "text/event-stream", false)
}

// watchChanges streams the state of the requested watches, and then every change.
func watchChanges(c *call) (any, error) {
	w, err := c.parseWatches()
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.whileAllowed()
	defer cancel()
	lastID := c.r.Header.Get("Last-Event-ID")
	b, err := w.start(c, lastID)
	if lastID != "" && temporary(err) {
		// Respond with status 200 and end the stream. A browser's EventSource stops for good after
		// any other status, but reconnects after a stream that ends. No blank line follows the
		// comment, because a blank line could clear the client's last event ID.
		status, text := statusOf(err)
		c.countFailure(status)
		out := c.eventStream(ctx)
		defer out.close()
		_ = out.send(fmt.Appendf(nil, ": temporarily unavailable: %q\n", text))
		c.pause(feedPause) // slows down clients that reconnect immediately
		return streamed{}, nil
	}
	if err != nil {
		return nil, err
	}
	c.auditWatch(w)
	c.setMeta(b.meta, true)
	out := c.eventStream(ctx)
	defer out.close()
	for err == nil {
		f, at := c.h.feeds.join(c.h, w, b)
		if f != nil {
			sent := &delivery{feed: f, start: consumer.VersionOf(b.meta)}
			done := c.recordStream(w, sent)
			err = f.send(out, b, at, sent)
			done()
			f.leave()
		}
		if out.ctx.Err() != nil {
			break
		}
		if f == nil || (err != errEnded && err != errBehind) {
			// Catch up without the feed. The feed may have failed at an index that this client has
			// already passed, in which case the client needs no reset.
			err = w.catchUp(c, b, 0)
		}
		if mvcc.CodeOf(err) == mvcc.Compacted {
			b, err = w.begin(c, err.Error())
		}
	}
	// An error cannot be reported here, because the status has been sent. The client sees the error
	// when it reconnects.
	return streamed{}, nil
}

// errEnded reports that the client is gone or the stream has to end.
var errEnded = errors.New("the stream has ended")

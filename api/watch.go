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

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// followable is what a stream can follow, in the order in which events of one log entry come.
var followable = []struct {
	parameter string
	kind      int
	named     bool
}{
	{"health", health.FollowService, true},
	{"key", health.FollowKey, true},
	{"prefix", health.FollowPrefix, true},
	{"services", health.FollowServices, false},
	{"nodes", health.FollowNodes, false},
}

// watched is what one request follows.
type watched struct {
	of      []health.Followed
	labels  []string // what events call them
	options mvcc.ReadOptions
	// shape is what else decides on what events say.
	shape string
	rows  rowFilter
	// fallbacks are the positions in of whose names are also watched without the leading slash.
	fallbacks []int
}

// readWatched reads what a request follows.
func (c *call) readWatched() (*watched, error) {
	w := &watched{}
	kinds, seen := 0, map[health.Followed]bool{}
	for _, f := range followable {
		if !c.has(f.parameter) {
			continue
		}
		kinds++
		if !f.named {
			w.add(health.Followed{Kind: f.kind}, f.parameter)
			continue
		}
		for _, name := range c.query[f.parameter] {
			if name == "" && f.kind != health.FollowPrefix {
				return nil, badRequest("Missing name: %s= must name what to follow", f.parameter)
			}
			if watch := (health.Followed{Kind: f.kind, Name: name}); !seen[watch] {
				seen[watch] = true
				w.add(watch, f.parameter+"="+name)
			}
		}
	}
	if len(w.of) == 0 {
		return nil, badRequest("Nothing to follow: name it by health=SERVICE, key=KEY, prefix=PREFIX, services or nodes, each as often as needed")
	}
	if len(w.of) > maxWatches {
		return nil, badRequest("One stream can follow %d things, and these are %d", maxWatches, len(w.of))
	}
	for _, name := range []string{"index", "hash", "consistent", "at"} {
		if c.has(name) {
			return nil, badRequest("Conflicting parameter %q: a stream tells the newest state, and then each change. To go on after an event, send its id in the header Last-Event-ID", name)
		}
	}
	var err error
	if w.options, err = c.readOptions(); err != nil {
		return nil, err
	}
	w.options.Wait = 0
	return w, c.readRows(w, kinds)
}

func (w *watched) add(f health.Followed, label string) {
	w.of, w.labels = append(w.of, f), append(w.labels, label)
}

// readRows reads which rows are wanted.
func (c *call) readRows(w *watched, kinds int) error {
	passing, err := c.passing()
	if err != nil {
		return err
	}
	w.rows = rowFilter{datacenter: c.shownDatacenter(), passing: passing}
	w.shape = strconv.FormatBool(passing) + " " + w.rows.datacenter + " " + c.value("filter")
	if c.value("filter") == "" {
		return nil
	}
	if kinds > 1 {
		return badRequest("A filter needs things of one kind, and this request follows %d kinds: %s", kinds, strings.Join(w.labels, ", "))
	}
	switch w.of[0].Kind {
	case health.FollowService:
		w.rows.entry, err = readFilter[serviceEntry](c)
	case health.FollowNodes:
		w.rows.node, err = readFilter[node](c)
	case health.FollowServices:
		w.of[0].Kind = health.FollowInstances // whose tags count depends on the instance
		w.rows.instance, err = readFilter[instance](c)
	default:
		return badRequest("A filter is about services and nodes, not about keys: name those by key= and prefix=")
	}
	if err != nil {
		return badRequest("%v", err)
	}
	return nil
}

// eventID is where a stream stands: after the event about a certain thing, as of an index.
type eventID struct {
	index uint64
	of    int // counted from 1; zero is a reset
	// mark stands for what is followed, for what may be seen of it, and for whether the event
	// was a state or a change.
	mark string
}

func (id eventID) String() string {
	return strconv.FormatUint(id.index, 10) + "." + strconv.Itoa(id.of) + "-" + id.mark
}

// readEventID reads what a client sends back. What no server has given out begins anew.
func readEventID(text string) (eventID, bool) {
	position, mark, _ := strings.Cut(text, "-")
	index, of, _ := strings.Cut(position, ".")
	var id eventID
	var err, errOf error
	id.index, err = strconv.ParseUint(index, 10, 64)
	id.of, errOf = strconv.Atoi(of)
	id.mark = mark
	return id, err == nil && errOf == nil && id.index > 0 && id.of >= 0
}

// mark returns the mark of events of a kind.
func (w *watched) mark(kind, sight string) string {
	h := sha256.New()
	for _, text := range append([]string{kind, sight, w.shape}, w.labels...) {
		h.Write(strconv.AppendInt(nil, int64(len(text)), 10))
		h.Write([]byte(" " + text))
	}
	return hex.EncodeToString(h.Sum(nil)[:4])
}

// key names those who get the same events.
func (w *watched) key(sight string) string {
	o := w.options
	return strings.Join([]string{w.mark("", sight), o.Token, o.Datacenter, o.Mode.String(), o.MaxStale.String(), w.shape, strings.Join(w.labels, "\x00")}, "\x00")
}

// begun is where a stream goes on from: events to send first, and the index that they lead to.
type begun struct {
	events []pendingEvent
	index  uint64
	sight  string
	meta   mvcc.Meta
}

// resume returns what came after an event.
func (w *watched) resume(c *call, id eventID) (*begun, error) {
	b := &begun{index: id.index}
	if id.of < len(w.of) {
		// More of the same state may be missing, or more of what the log entry changed.
		if err := w.catchUp(c, b, 0); err != nil {
			return nil, err
		}
		if id.mark == w.mark(eventState, b.sight) {
			return b, w.restOfState(c, b, id)
		}
		b = &begun{index: id.index}
	}
	told := 0
	if id.of < len(w.of) { // there may be more of what that entry of the log changed
		b.index--
		told = id.of
	}
	if err := w.catchUp(c, b, told); err != nil {
		return nil, err
	}
	if id.mark != w.mark(eventChange, b.sight) && id.mark != w.mark(eventState, b.sight) {
		return nil, &mvcc.Error{Code: mvcc.Compacted, Text: "the last event was of a stream of other things, or its reader could see others"}
	}
	return b, nil
}

// optionsAt returns the options for a point-in-time read. It is never stale, because a lagging
// server may not have reached the index.
func (w *watched) optionsAt(index uint64) mvcc.ReadOptions {
	o := w.options
	o.Mode, o.Past.Index = mvcc.Default, index
	return o
}

// restOfState puts the states behind an event in front of what has come since.
func (w *watched) restOfState(c *call, b *begun, id eventID) error {
	a, _, err := w.changes(c.r.Context(), c.h.Store, w.optionsAt(id.index), 0, b.sight)
	if err != nil {
		return err
	}
	var steps []health.Step
	for _, s := range a.Steps {
		if s.Of >= id.of {
			s.Index = id.index
			steps = append(steps, s)
		}
	}
	b.events = append(c.h.stateEvents(w, steps, b.sight), b.events...)
	return nil
}

// catchUp adds what has come since. Of the log entry just behind the index, so many things were
// told of already.
func (w *watched) catchUp(c *call, b *begun, told int) error {
	a, meta, err := w.changes(c.r.Context(), c.h.Store, w.options, max(b.index, 1), b.sight)
	if mvcc.CodeOf(err) == mvcc.TooLarge {
		return errBehind
	}
	if err != nil {
		return err
	}
	steps := a.Steps
	for len(steps) > 0 && steps[0].Index == b.index+1 && steps[0].Of < told {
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
		return &mvcc.Error{Code: mvcc.Compacted, Text: fmt.Sprintf("the state ends at index %d, before the last event", a.Index)}
	}
	b.index, b.sight, b.meta = max(a.Index, b.index), a.Sight, meta
	return nil
}

// errBehind is the reason of a reset for a slow reader.
var errBehind = &mvcc.Error{Code: mvcc.Compacted, Text: "the reader was more than 4 MiB behind"}

// begin returns the state of everything that is followed, behind a reset if there is a reason.
func (w *watched) begin(c *call, reason string) (*begun, error) {
	a, meta, err := w.changes(c.r.Context(), c.h.Store, w.options, 0, "")
	if err != nil {
		return nil, err
	}
	b := &begun{index: a.Index, sight: a.Sight, meta: meta}
	if reason != "" {
		id := eventID{a.Index, 0, w.mark(eventState, a.Sight)}
		b.events = append(b.events, resetEvent(id, reason))
	}
	b.events = append(b.events, c.h.stateEvents(w, a.Steps, a.Sight)...)
	return b, nil
}

// start returns the first events of a stream: those after lastID if possible, or else the state.
func (w *watched) start(c *call, lastID string) (*begun, error) {
	if err := w.addFallbacks(c); err != nil {
		return nil, err
	}
	id, ok := readEventID(lastID)
	if !ok || id.of == 0 {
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
	c.w.Header().Set("X-Accel-Buffering", "no") // nginx would hold events back
	return c.stream(ctx, "text/event-stream", false)
}

// watchChanges streams the state of the requested watches, and then every change.
func watchChanges(c *call) (any, error) {
	w, err := c.readWatched()
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.whileAllowed()
	defer cancel()
	lastID := c.r.Header.Get("Last-Event-ID")
	b, err := w.start(c, lastID)
	if lastID != "" && temporary(err) {
		// EventSource gives up for good on any status but 200, and reconnects after a stream that
		// ends. No blank line follows the comment, because that could clear the last event ID.
		status, text := statusOf(err)
		c.h.Telemetry.RequestFailed(status)
		out := c.eventStream(ctx)
		defer out.close()
		_ = out.send(fmt.Appendf(nil, ": temporarily unavailable: %q\n", text))
		c.hold(feedPause) // paces clients that reconnect immediately
		return streamed{}, nil
	}
	if err != nil {
		return nil, err
	}
	c.setMeta(b.meta, true)
	out := c.eventStream(ctx)
	defer out.close()
	for err == nil {
		f, at := c.h.feeds.join(c.h, w, b)
		if f != nil {
			err = f.send(out, b, at)
			f.leave()
		}
		if out.ctx.Err() != nil {
			break
		}
		if f == nil || err != errEnded && err != errBehind {
			// What ended the feed may have happened before this reader began.
			err = w.catchUp(c, b, 0)
		}
		if mvcc.CodeOf(err) == mvcc.Compacted {
			b, err = w.begin(c, err.Error())
		}
	}
	// Whoever is refused by now is not told: he comes back, and is.
	return streamed{}, nil
}

// errEnded ends a stream for good.
var errEnded = errors.New("the stream has ended")

package api

import (
	"bytes"
	"io"
	"math"
	"strconv"
	"sync"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/limit/cache"
)

// Event types of a change stream.
const (
	eventState  = "state"
	eventChange = "change"
	eventReset  = "reset"
)

// eventEnd is the text that ends a server-sent event. It closes the JSON object, ends the data
// line, and adds the blank line after the event.
const eventEnd = "}\n\n"

// pendingEvent writes an event. State events can be arbitrarily large, so they are not encoded
// until they are sent.
type pendingEvent func(io.Writer) error

func encodedEvent(event []byte) pendingEvent {
	return func(out io.Writer) error {
		_, err := out.Write(event)
		return err
	}
}

// eventStart returns the beginning of a server-sent event (HTML Standard, section 9.2), up to the
// opening brace of its JSON object.
func eventStart(id eventID, name string) []byte {
	return []byte("id: " + id.String() + "\nevent: " + name + "\ndata: {")
}

// resetEvent returns the event that tells the client to discard its state.
func resetEvent(id eventID, reason string) pendingEvent {
	b := append(eventStart(id, eventReset), `"Reason":`...)
	return encodedEvent(append(appendText(b, reason), eventEnd...))
}

// head returns the beginning of a state or change event, including the fields Watch and Index that
// both types have.
func (w *watchSet) head(name, fingerprint string, s *health.Step) []byte {
	b := append(eventStart(eventID{s.Index, s.Of + 1, fingerprint}, name), `"Watch":`...)
	return strconv.AppendUint(append(appendText(b, w.labels[s.Of]), `,"Index":`...), s.Index, 10)
}

// stateEvents returns one state event for each step. Each event holds the complete result of one
// watch.
func (h *Handler) stateEvents(w *watchSet, steps []health.Step, visibility string) []pendingEvent {
	fingerprint := w.fingerprint(eventState, visibility)
	events := make([]pendingEvent, len(steps))
	for i, s := range steps {
		events[i] = func(out io.Writer) error {
			if _, err := out.Write(w.head(eventState, fingerprint, &s)); err != nil {
				return err
			}
			return h.writePayload(out, w, &s, 0)
		}
	}
	return events
}

// changeEvents encodes steps as change events, and omits the steps that the client's filter hides.
// It returns errBehind as soon as the events exceed maxBehind bytes.
func (h *Handler) changeEvents(w *watchSet, steps []health.Step, visibility string) ([]*link, error) {
	fingerprint := w.fingerprint(eventChange, visibility)
	var links []*link
	limited := &limitedWriter{left: maxBehind}
	for i := range steps {
		s := &steps[i]
		head := w.head(eventChange, fingerprint, s)
		event := bytes.NewBuffer(head)
		limited.out = event
		if h.writePayload(limited, w, s, s.Index) != nil {
			return nil, errBehind
		}
		if event.Len() > len(head) {
			limited.left -= len(head)
			links = append(links, newLink(s.Index, event.Bytes()))
		}
	}
	return links, nil
}

// payloadKey is the key of the payload cache. index is the Raft index of a change event, or zero
// for a state event.
type payloadKey struct {
	label, contentParams string
	index                uint64
}

// payload is a cache entry for the part of an event that follows its head. step holds the rows from
// which data was encoded. Clients that see the same rows share the entry, even if their tokens
// differ.
type payload struct {
	step   health.Step
	encode sync.Once
	data   bytes.Buffer
	cached bool // false if the payload is too large to cache
}

// writePayload writes the part of an event that follows its head. index is the Raft index of a
// change event, or zero for a state event. It writes nothing for a change that the client's filter
// hides.
func (h *Handler) writePayload(out io.Writer, w *watchSet, s *health.Step, index uint64) error {
	encode := func(out io.Writer) error {
		h.encodings.Add(1)
		if index == 0 {
			return w.rows.writeState(out, w.items[s.Of].Kind, &s.After)
		}
		return w.rows.writeChange(out, w.items[s.Of].Kind, s)
	}
	same := func(p *payload) bool { return p.step.Before.Same(&s.Before) && p.step.After.Same(&s.After) }
	key := payloadKey{w.labels[s.Of], w.contentParams, index}
	p := cache.GetOrPut(h.feeds.payloads, key, same, func() *payload { return &payload{step: *s} })
	p.encode.Do(func() {
		// The cache entry keeps its rows in memory, including rows that were deleted or filtered
		// out. Estimate that memory by the size of the rows as JSON.
		rows := &limitedWriter{io.Discard, maxPayload}
		p.cached = encodeJSON(rows, s) == nil && encode(&limitedWriter{&p.data, maxPayload}) == nil
		size := maxPayload - rows.left + p.data.Cap() + len(key.label) + len(key.contentParams)
		if !p.cached {
			size = math.MaxInt // evicts the entry
		}
		cache.Resize(h.feeds.payloads, key, func(other *payload) bool { return other == p }, size)
	})
	if !p.cached {
		return encode(out)
	}
	_, err := out.Write(p.data.Bytes())
	return err
}

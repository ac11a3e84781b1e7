package subscription

// Writer encodes a batch of events as a series of replies.
type Writer struct {
	// Send sends one reply, and may retain body. more is false for the last reply of a batch.
	Send func(body []byte, more bool) error

	buf []byte
	err error
}

// Write adds an event to the batch. Its parts must not be modified afterwards.
func (w *Writer) Write(e *Event) {
	w.begin(e, len(e.Parts))
	for _, part := range e.Parts {
		if len(part) < sharedBytes {
			w.buf = appendBytes(w.buf, part)
			continue
		}
		w.send(appendNumbers(w.buf, uint64(len(part))), true)
		w.send(part, true)
	}
	w.sendIfFull()
}

// Stream adds an event whose only part is d, instead of e.Parts. It encodes d at the pace at which
// the agent reads it.
func (w *Writer) Stream(e *Event, d Difference) {
	w.begin(e, 1)
	w.buf = appendNumbers(w.buf, uint64(d.Size()))
	if err := d.Write((*partWriter)(w)); w.err == nil {
		w.err = err
	}
}

// partWriter appends the bytes of an event's part to the batch of a [Writer].
type partWriter Writer

func (p *partWriter) Write(b []byte) (int, error) {
	w := (*Writer)(p)
	w.buf = append(w.buf, b...)
	w.sendIfFull()
	return len(b), w.err
}

// begin adds the fields of e that precede its parts.
func (w *Writer) begin(e *Event, parts int) {
	var filtered uint64
	if e.Filtered {
		filtered = 1
	}
	w.buf = appendNumbers(w.buf, uint64(e.Kind), e.Number, e.Index, e.Changed, e.Epoch, filtered, uint64(parts))
}

// Flush ends the batch, and returns the first error of Send.
func (w *Writer) Flush() error {
	w.send(w.buf, false)
	return w.err
}

func (w *Writer) sendIfFull() {
	if len(w.buf) >= sharedBytes {
		w.send(w.buf, true)
	}
}

func (w *Writer) send(body []byte, more bool) {
	w.buf = nil
	if w.err == nil {
		w.err = w.Send(body, more)
	}
}

// Batch decodes a batch of events while its replies arrive. A reply may end anywhere in an event.
// The zero value is an empty batch.
type Batch struct {
	events []Event
	bytes  uint64 // the total size of the events' parts
	// parts is how many parts of the last event have not begun yet, and missing is how many bytes the
	// current part still lacks.
	parts, missing uint64
	// incomplete holds the end of the previous reply, if that reply ended among an event's numbers.
	incomplete []byte
}

// Add decodes the body of the batch's next reply. The parts of all events may take limit bytes
// together. Add replaces an event that would exceed this limit with a [Declined] event, and does not
// store its parts.
func (b *Batch) Add(body []byte, limit int) error {
	in := reader{rest: body}
	if len(b.incomplete) > 0 {
		in.rest, b.incomplete = append(b.incomplete, body...), nil
	}
	for len(in.rest) > 0 {
		before := in.rest
		switch {
		case b.missing > 0:
			b.continuePart(&in)
		case b.parts > 0:
			b.beginPart(&in, uint64(limit))
		default:
			b.beginEvent(&in)
		}
		if in.err != nil {
			if len(before) >= maxEventHead {
				return in.err
			}
			b.incomplete = append([]byte(nil), before...)
		}
	}
	return nil
}

func (b *Batch) beginEvent(in *reader) {
	e := Event{Kind: Kind(in.number()), Number: in.number(), Index: in.number(), Changed: in.number(), Epoch: in.number(), Filtered: in.number() == 1}
	if parts := in.number(); in.err == nil {
		b.events, b.parts = append(b.events, e), parts
	}
}

func (b *Batch) beginPart(in *reader, limit uint64) {
	size := in.number()
	if in.err != nil {
		return
	}
	b.parts, b.missing = b.parts-1, size
	switch e := &b.events[len(b.events)-1]; {
	case e.Kind == Declined:
	case size > limit || b.bytes+size > limit:
		*e = Event{Kind: Declined, Number: e.Number}
	default:
		b.bytes, e.Parts = b.bytes+size, append(e.Parts, make([]byte, 0, size))
	}
}

func (b *Batch) continuePart(in *reader) {
	data := in.take(min(b.missing, uint64(len(in.rest))))
	b.missing -= uint64(len(data))
	if e := &b.events[len(b.events)-1]; e.Kind != Declined {
		part := &e.Parts[len(e.Parts)-1]
		*part = append(*part, data...)
	}
}

// End returns the events after the batch's last reply, and empties b for the next batch.
func (b *Batch) End() ([]Event, error) {
	ended := *b
	*b = Batch{}
	if ended.parts > 0 || ended.missing > 0 || len(ended.incomplete) > 0 {
		return nil, errMalformed
	}
	return ended.events, nil
}

package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// kindMaySkip marks command kinds that a server skips if it does not know them.
const kindMaySkip byte = 0x80

// formPlain is the only form of a body yet: msgpack, nothing around it.
const formPlain byte = 1

// handle is how rows and bodies are written. Only codec tags count: the library
// would otherwise take json tags for its own, and drop fields from the log that
// only JSON leaves out. Canonical sorts maps, so equal rows are equal bytes.
func newHandle() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{}
	h.TypeInfos = codec.NewTypeInfos([]string{"codec"})
	h.Canonical = true
	h.WriteExt = true
	h.RawToString = true
	return h
}

// handle is shared: a handle is safe for concurrent use once it was used.
var handle = newHandle()

// rowEncoder writes rows. It is for one goroutine.
type rowEncoder struct {
	enc       *codec.Encoder
	byHand    canonical
	body, row []byte
	// journaled is for journals: see inPlace.
	journaled func(dst []byte, row any) []byte
}

func newRowEncoder() *rowEncoder {
	e := &rowEncoder{body: make([]byte, 0, 1024), row: make([]byte, 0, 1024)}
	e.enc = codec.NewEncoderBytes(&e.body, handle)
	e.journaled = e.inPlace
	return e
}

// inPlace returns a row's encoding in memory of the encoder's own, where it
// stands until the next one: all that a journal needs.
func (e *rowEncoder) inPlace(_ []byte, row any) []byte {
	e.row = e.append(e.row[:0], row)
	return e.row
}

// append appends a row's canonical encoding, beginning with its table's number.
func (e *rowEncoder) append(dst []byte, row any) []byte {
	dst, done := e.byHand.write(append(dst, rowSpecOf(row).kind), row)
	if done {
		return dst
	}
	e.enc.ResetBytes(&e.body)
	e.enc.MustEncode(row)
	return append(dst, e.body...)
}

// decoder reads bodies of log entries and rows. It is for one goroutine.
type decoder struct {
	dec    *codec.Decoder
	byHand canonical
	// registration is read into again and again, where nobody keeps a command; else
	// it is nil.
	registration *health.Register
}

func newDecoder() *decoder { return &decoder{dec: codec.NewDecoderBytes(nil, handle)} }

// newReplayer returns a decoder each of whose commands is valid until the next one.
func newReplayer() *decoder {
	d := newDecoder()
	d.registration = new(health.Register)
	return d
}

// command returns a command of a kind to decode into, or nil if there is none.
func (d *decoder) command(kind byte) any {
	switch spec := schema.commands.byKind[kind]; {
	case spec == nil:
		return nil
	case kind == kindRegister && d.registration != nil:
		return d.registration
	default:
		return spec.new()
	}
}

// decode decodes msgpack into v. Damaged bytes make the library panic now and
// then: that is an error like any other.
func (d *decoder) decode(b []byte, v any) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("damaged body: %v", p)
		}
	}()
	if d.byHand.read(b, v) {
		return nil
	}
	d.dec.ResetBytes(b)
	return d.dec.Decode(v)
}

// encoder writes the bodies of commands, queries and answers. It is for one goroutine.
type encoder struct {
	enc    *codec.Encoder
	byHand canonical
	body   []byte
}

// encode puts the msgpack of v into the body.
func (e *encoder) encode(v any) error {
	var done bool
	if e.body, done = e.byHand.write(e.body[:0], v); done {
		return nil
	}
	e.enc.ResetBytes(&e.body)
	if err := e.enc.Encode(v); err != nil {
		return fmt.Errorf("cannot encode a %T: %w", v, err)
	}
	return nil
}

// keep keeps an encoder for the next one, unless it holds too much.
func (e *encoder) keep() {
	if cap(e.body) <= maxKeptBuffer {
		encoders.Put(e)
	}
}

// encoders are kept because making one costs more than using it.
var encoders = sync.Pool{New: func() any {
	e := &encoder{body: make([]byte, 0, 1024)}
	e.enc = codec.NewEncoderBytes(&e.body, handle)
	return e
}}

// Envelope is what stands in a log entry beside the command's body.
type Envelope struct {
	Kind byte
	// At is the leader's time in Unix milliseconds.
	At     int64
	Origin mvcc.Origin
}

// Encode returns the log entry of a command:
//
//	[kind 1][form 1][at 8][length of origin 2][origin][msgpack body]
//
// where origin is a list of texts, each behind its length of one byte. Numbers
// are big-endian.
func Encode(cmd any, at int64, origin mvcc.Origin) ([]byte, error) {
	spec := schema.commands.of(cmd)
	if spec == nil {
		return nil, fmt.Errorf("cannot encode a command of type %T", cmd)
	}
	e := encoders.Get().(*encoder)
	defer e.keep()
	if err := e.encode(cmd); err != nil {
		return nil, err
	}
	b := make([]byte, 0, headerLength+originLength(origin)+len(e.body))
	b = append(b, spec.kind, formPlain)
	b = binary.BigEndian.AppendUint64(b, uint64(at))
	b = appendOrigin(b, origin)
	return append(b, e.body...), nil
}

// Stamp sets the time in a log entry that another agent encoded, in Unix
// milliseconds: the leader's own counts. What is too short for an entry is left
// as it is; [CheckEntry] refuses it.
func Stamp(entry []byte, at int64) {
	if len(entry) >= headerLength {
		binary.BigEndian.PutUint64(entry[2:], uint64(max(at, 0)))
	}
}

// originLength is at least how many bytes appendOrigin appends after the length.
func originLength(o mvcc.Origin) int { return 3 + len(o.Node) + len(o.Address) + len(o.Endpoint) }

func appendOrigin(b []byte, o mvcc.Origin) []byte {
	length := len(b)
	b = append(b, 0, 0)
	for _, text := range []string{o.Node, o.Address, o.Endpoint} {
		text = text[:min(len(text), maxOriginField)]
		b = append(b, byte(len(text)))
		b = append(b, text...)
	}
	binary.BigEndian.PutUint16(b[length:], uint16(len(b)-length-2))
	return b
}

// errSkip says that an entry is of an unknown kind that may be skipped.
var errSkip = errors.New("an unknown kind of command that may be skipped")

// headerLength is that of kind, form, at and the length of the origin.
const headerLength = 12

// Decode reads a log entry. Its error says what is wrong with the entry, and
// for a kind or form of a later program which version is needed.
func Decode(b []byte) (Envelope, any, error) { return newDecoder().entry(b) }

func (d *decoder) entry(b []byte) (Envelope, any, error) {
	var e Envelope
	if len(b) < headerLength {
		return e, nil, fmt.Errorf("a log entry of %d bytes is shorter than its header of %d", len(b), headerLength)
	}
	e.Kind = b[0]
	cmd := d.command(e.Kind)
	if err := checkHeader(b, cmd != nil); err != nil {
		return e, nil, err
	}
	at := binary.BigEndian.Uint64(b[2:])
	if at > math.MaxInt64 {
		return e, nil, fmt.Errorf("a log entry's time %d is out of range", at)
	}
	e.At = int64(at)
	body, err := readOrigin(b[headerLength-2:], &e.Origin)
	if err != nil {
		return e, nil, err
	}
	if err := d.decode(body, cmd); err != nil {
		return e, nil, fmt.Errorf("cannot decode the body of a log entry of kind %d: %w", e.Kind, err)
	}
	return e, cmd, nil
}

func checkHeader(b []byte, known bool) error {
	kind, form := b[0], b[1]
	if !known {
		if kind&kindMaySkip != 0 {
			return errSkip
		}
		return fmt.Errorf("a command of kind %d needs a newer Muster: this one knows protocol version %d", kind, ProtocolVersion)
	}
	if form != formPlain {
		return fmt.Errorf("a command in form %d needs a newer Muster: this one knows form %d", form, formPlain)
	}
	return nil
}

// readOrigin reads the origin at the head of b and returns what follows it.
// Texts after those that are known are for later programs.
func readOrigin(b []byte, o *mvcc.Origin) ([]byte, error) {
	n := int(binary.BigEndian.Uint16(b))
	b = b[2:]
	if len(b) < n {
		return nil, fmt.Errorf("a log entry's origin of %d bytes is cut off after %d", n, len(b))
	}
	texts, rest := string(b[:n]), b[n:]
	for _, field := range []*string{&o.Node, &o.Address, &o.Endpoint} {
		if len(texts) == 0 {
			break
		}
		l := int(texts[0])
		if len(texts) < 1+l {
			return nil, fmt.Errorf("a text of %d bytes in a log entry's origin is cut off", l)
		}
		*field, texts = texts[1:1+l], texts[1+l:]
	}
	return rest, nil
}

// CheckEntry reports why this program could not apply a log entry, so that a
// whole log can be looked through before anything is served.
func CheckEntry(b []byte) error {
	d := entryCheckers.Get().(*decoder)
	_, _, err := d.entry(b)
	if err != nil && !errors.Is(err, errSkip) {
		return err
	}
	entryCheckers.Put(d)
	return nil
}

// entryCheckers are kept because making one costs more than using it.
var entryCheckers = sync.Pool{New: func() any { return newReplayer() }}

package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/shared"
	"github.com/muster-sd/muster/internal/mvcc"
)

// kindMaySkip is the bit that is set in the kind of a command if a server that does not know the
// command may skip it.
const kindMaySkip byte = 0x80

// Format numbers of a log entry or an RPC message. The body is plain msgpack in all formats.
const (
	formatPlain byte = 1
	// formatExpect marks a command that defines a check with ExpectStatus or ExpectBody. A
	// server that was rolled back to an earlier release stops at this unknown format. Otherwise it
	// would ignore the unknown fields, and run the check without them.
	formatExpect byte = 2
	// formatProtocol13 marks a command that has a field of protocol 13. An earlier release stops at
	// this format, instead of ignoring the field. The first such entry that takes effect records
	// protocol 13 in the state.
	formatProtocol13 byte = 3
	// formatProtocol14 is the same for protocol 14.
	formatProtocol14 byte = 4
)

// versionOfFormat is the protocol version that an entry in a format requires and records.
var versionOfFormat = [256]uint8{formatProtocol13: portsVersion, formatProtocol14: TokenRecordsVersion}

// formatVersion returns the protocol version of a log entry's format, or zero if it has none.
func formatVersion(entry []byte) int {
	if len(entry) < 2 {
		return 0
	}
	return int(versionOfFormat[entry[1]])
}

// formatOf returns the format of a command's log entry.
func formatOf(cmd any) byte {
	restore, isRestore := cmd.(*Restore)
	if isRestore && (restore.KeepPolicies || restore.ReviveTokens) {
		return formatProtocol14
	}
	if (isRestore && restore.ShortNumbers) || carriesPorts(cmd) {
		return formatProtocol13
	}
	if move, ok := cmd.(*shared.Move); ok {
		cmd = &move.Register
	}
	if c, ok := cmd.(*shared.Register); ok && hasExpectations(c) {
		return formatExpect
	}
	return formatPlain
}

// newHandle configures msgpack. It reads only codec tags, because a json tag could omit
// a field from the log. Maps are sorted, so equal rows have equal encodings.
func newHandle() *codec.MsgpackHandle {
	h := &codec.MsgpackHandle{}
	h.TypeInfos = codec.NewTypeInfos([]string{"codec"})
	h.Canonical = true
	h.WriteExt = true
	h.RawToString = true
	h.WriterBufferSize = streamBufferBytes
	return h
}

// handle is the msgpack configuration that all encoders and decoders share. It is safe for
// concurrent use after its first use.
var handle = newHandle()

// rowEncoder encodes rows. It is not safe for concurrent use.
type rowEncoder struct {
	enc       *codec.Encoder
	byHand    canonical.Codec
	body, row []byte
	// journaled holds the method value e.inPlace. Transactions use it as [mvcc.Journal.Encode], to
	// encode each changed row.
	journaled func(dst []byte, row any) []byte
}

func newRowEncoder() *rowEncoder {
	e := &rowEncoder{body: make([]byte, 0, 1024), row: make([]byte, 0, 1024)}
	e.enc = codec.NewEncoderBytes(&e.body, handle)
	e.journaled = e.inPlace
	return e
}

// inPlace returns a row's encoding in a buffer that the next call reuses.
func (e *rowEncoder) inPlace(_ []byte, row any) []byte {
	e.row = e.append(e.row[:0], row)
	return e.row
}

// append appends the canonical encoding of a row to dst. The first byte is the row's kind.
func (e *rowEncoder) append(dst []byte, row any) []byte {
	dst, done := e.byHand.Write(append(dst, rowSpecOf(row).kind), row)
	if done {
		return dst
	}
	if part, ok := row.(*RestorePart); ok {
		row = part.withData()
	}
	e.enc.ResetBytes(&e.body)
	e.enc.MustEncode(row)
	return append(dst, e.body...)
}

// decoder decodes log entries and rows. It is not safe for concurrent use.
type decoder struct {
	dec    *codec.Decoder
	byHand canonical.Codec
	// registration, if not nil, is reused for every decoded registration.
	registration *health.Register
}

func newDecoder() *decoder { return &decoder{dec: codec.NewDecoderBytes(nil, handle)} }

// newReplayer returns a decoder that reuses memory. A command that it returns is valid only until
// it decodes the next one.
func newReplayer() *decoder {
	d := newDecoder()
	d.registration = new(health.Register)
	return d
}

// command returns a value into which a command of the given kind can be decoded, or nil if the kind
// is unknown.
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

// decode decodes msgpack into v. It converts the library's panics on corrupt input to
// errors.
func (d *decoder) decode(b []byte, v any) (err error) {
	defer recoverDamage(&err)
	if d.byHand.Read(b, v) {
		return nil
	}
	d.dec.ResetBytes(b)
	return d.dec.Decode(v)
}

// recoverDamage converts a panic of the msgpack library into an error in *err. It must be deferred.
func recoverDamage(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("damaged body: %v", p)
	}
}

// encoder encodes commands, queries and responses. It is not safe for concurrent use.
type encoder struct {
	enc    *codec.Encoder
	byHand canonical.Codec
	body   []byte
}

// encode replaces e.body with the msgpack encoding of v.
func (e *encoder) encode(v any) error {
	var done bool
	e.body, done = e.byHand.Write(e.body[:0], v)
	if done {
		return nil
	}
	e.enc.ResetBytes(&e.body)
	if err := e.enc.Encode(v); err != nil {
		return fmt.Errorf("cannot encode a %T: %w", v, err)
	}
	return nil
}

// release returns the encoder to the pool unless its buffer is too large.
func (e *encoder) release() {
	if cap(e.body) <= maxKeptBuffer {
		encoders.Put(e)
	}
}

// encoders is a pool of encoders, because creating an encoder costs more than using it once.
var encoders = sync.Pool{New: func() any {
	e := &encoder{body: make([]byte, 0, 1024)}
	e.enc = codec.NewEncoderBytes(&e.body, handle)
	return e
}}

// Envelope is the header of a log entry.
type Envelope struct {
	Kind byte
	// At is the leader's time in Unix milliseconds.
	At     int64
	Origin mvcc.Origin
}

// Encode returns the log entry for a command. Its format is as follows, with sizes in bytes and
// big-endian integers:
//
//	[kind 1][format 1][time 8][length of origin 2][origin][msgpack body]
//
// The origin is a sequence of strings, each preceded by its length in one byte.
func Encode(cmd any, at int64, origin mvcc.Origin) ([]byte, error) {
	spec := schema.commands.of(cmd)
	if spec == nil {
		return nil, fmt.Errorf("cannot encode a command of type %T", cmd)
	}
	e := encoders.Get().(*encoder)
	defer e.release()
	if err := e.encode(cmd); err != nil {
		return nil, err
	}
	b := make([]byte, 0, headerLength+originLength(origin)+len(e.body))
	b = append(b, spec.kind, formatOf(cmd))
	b = binary.BigEndian.AppendUint64(b, uint64(at))
	b = appendOrigin(b, origin)
	return append(b, e.body...), nil
}

// Stamp sets the time in an encoded log entry to at, which is the leader's time in Unix
// milliseconds. It ignores a truncated entry, which [Machine.CheckEntry] rejects.
func Stamp(entry []byte, at int64) {
	if len(entry) >= headerLength {
		binary.BigEndian.PutUint64(entry[2:], uint64(max(at, 0)))
	}
}

// WithOrigin returns a copy of a valid log entry with another origin.
func WithOrigin(entry []byte, o mvcc.Origin) []byte {
	body := entry[headerLength+int(binary.BigEndian.Uint16(entry[headerLength-2:])):]
	b := append(make([]byte, 0, headerLength+originLength(o)+len(body)), entry[:headerLength-2]...)
	return append(appendOrigin(b, o), body...)
}

// originLength returns an upper bound on the encoded size of an origin, excluding its two-byte
// length.
func originLength(o mvcc.Origin) int {
	return 4 + len(o.Node) + len(o.Address) + len(o.Endpoint) + len(o.Accessor)
}

func appendOrigin(b []byte, o mvcc.Origin) []byte {
	length := len(b)
	b = append(b, 0, 0)
	texts := []string{o.Node, o.Address, o.Endpoint, o.Accessor}
	if o.Accessor == "" {
		texts = texts[:3]
	}
	for _, text := range texts {
		text = text[:min(len(text), maxOriginField)]
		b = append(b, byte(len(text)))
		b = append(b, text...)
	}
	binary.BigEndian.PutUint16(b[length:], uint16(len(b)-length-2))
	return b
}

// errSkip means that a log entry has an unknown command kind, but that the kind has the bit
// [kindMaySkip].
var errSkip = errors.New("unknown command kind that may be skipped")

// headerLength is the size in bytes of the fixed part of a log entry: its kind, format, time, and
// the length of its origin.
const headerLength = 12

// Decode decodes a log entry. If the entry comes from a newer release, the error names
// the supported version.
func Decode(b []byte) (Envelope, any, error) {
	d := decoders.Get().(*decoder)
	// Discard the decoder's cached lists and maps. The caller may modify the command, so it must
	// not share them with a command that was decoded earlier.
	d.byHand.Unshare()
	e, cmd, err := d.entry(b)
	if err == nil && len(b) <= maxKeptBuffer {
		decoders.Put(d)
	}
	return e, cmd, err
}

// decoders is a pool of decoders, so that the leader need not create one for every forwarded write.
var decoders = sync.Pool{New: func() any { return newDecoder() }}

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
	if record, ok := cmd.(*RecordProtocol); ok {
		if err := checkProtocol(record.Version); err != nil {
			return e, nil, err
		}
	}
	return e, cmd, nil
}

func checkHeader(b []byte, known bool) error {
	kind, form := b[0], b[1]
	if !known {
		if kind&kindMaySkip != 0 {
			return errSkip
		}
		return fmt.Errorf("a command of kind %d needs a newer Muster: this release supports protocol version %d", kind, ProtocolVersion)
	}
	if form < formatPlain || form > formatProtocol14 {
		return fmt.Errorf("a command in format %d needs a newer Muster: this release supports format %d", form, formatProtocol14)
	}
	return nil
}

// readOrigin decodes the origin at the start of b and returns the rest. It ignores
// additional strings from newer releases.
func readOrigin(b []byte, o *mvcc.Origin) ([]byte, error) {
	n := int(binary.BigEndian.Uint16(b))
	b = b[2:]
	if len(b) < n {
		return nil, fmt.Errorf("a log entry's origin of %d bytes is truncated after %d", n, len(b))
	}
	texts, rest := string(b[:n]), b[n:]
	for _, field := range []*string{&o.Node, &o.Address, &o.Endpoint, &o.Accessor} {
		if len(texts) == 0 {
			break
		}
		l := int(texts[0])
		if len(texts) < 1+l {
			return nil, fmt.Errorf("a string of %d bytes in a log entry's origin is truncated", l)
		}
		*field, texts = texts[1:1+l], texts[1+l:]
	}
	return rest, nil
}

// CheckEntry returns an error if this release cannot apply a log entry. Servers check
// the whole log before they start serving.
func (*Machine) CheckEntry(b []byte) error {
	d := replayers.Get().(*decoder)
	_, _, err := d.entry(b)
	if err != nil && !errors.Is(err, errSkip) {
		return err
	}
	replayers.Put(d)
	return nil
}

// replayers is a pool of decoders from [newReplayer], because creating a decoder costs more than
// using it once.
var replayers = sync.Pool{New: func() any { return newReplayer() }}

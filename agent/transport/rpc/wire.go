package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/muster-sd/muster/internal/mvcc"
)

// These constants define the encoding of requests and replies, which DESIGN.md lays out. They are
// part of the wire format, and must never be changed or reused.
const (
	// wireFormat is the version of the encoding. It is the first byte of a request's first message,
	// and of every message of a reply.
	wireFormat byte = 1

	// The flags of a request.
	requestForwarded byte = 1 << 0
	requestSplit     byte = 1 << 1 // the body continues in further messages
	requestHave      byte = 1 << 2 // a query's options are followed by a Stamp
	requestPast      byte = 1 << 3 // a query has the index and time of a point-in-time read
	requestExpires   byte = 1 << 4 // the expiry and the write ID follow the datacenter
	requestRepeat    byte = 1 << 5 // a repeated write also has its start time and a log index

	// The types of the messages in a reply.
	replyResult byte = 1 // the result of an Apply call
	replyAnswer byte = 2 // the first message of a reply to a query
	replyPart   byte = 3 // a continuation of that reply's body
	replyError  byte = 4 // an error, which ends the call

	// The flags of a replyAnswer message.
	answerKnownLeader byte = 1 << 0
	answerMore        byte = 1 << 1
	answerSplit       byte = 1 << 2
	answerSame        byte = 1 << 3 // the caller's cached result is still current
	answerGeneration  byte = 1 << 4 // an mvcc.Generation follows the last-contact time
	answerCached      byte = 1 << 5
	answerLineage     byte = 1 << 6 // an mvcc.Lineage follows the mvcc.Generation

	// These flags are sent in the upper bits of the byte that holds a reply's consistency mode.
	modeFiltered byte = 1 << 7 // ACLs have removed items from the result
	modeDigest   byte = 1 << 6 // a Digest precedes the length

	// The kinds of errors in a replyError message.
	errorCoded    byte = 1 // an mvcc.Error
	errorCanceled byte = 2 // context.Canceled
	errorDeadline byte = 3 // context.DeadlineExceeded
	errorRefused  byte = 4 // the handler did not see the call
	errorDenial   byte = 5 // a Denial, with its metadata before the text
)

// userAgent announces an extension of the reply format. A server of release 0.17 uses the flag
// modeDigest only for a client that has announced it.
const userAgent = "muster-digests"

// inlineBytes is the largest body that is copied into the same buffer as its header. A longer body
// is passed to gRPC without a copy.
const inlineBytes = 1024

// codec is a gRPC codec that passes bytes through unchanged. It marshals a mem.BufferSlice, and
// unmarshals into a *message.
type codec struct{}

// message is a received gRPC message, which may consist of several buffers. They belong to gRPC,
// and are valid until free is called.
type message struct{ data mem.BufferSlice }

// wholeHeadBytes exceeds the size of any message header. If the first of several buffers is shorter
// than this, the codec merges the buffers, so that the header is always contiguous.
const wholeHeadBytes = 2048

// first returns the message's first buffer, which contains the whole header, and the number of
// bytes in the other buffers.
func (m *message) first() (data []byte, beyond int) {
	if len(m.data) == 0 {
		return nil, 0
	}
	return m.data[0].ReadOnlyData(), m.data[1:].Len()
}

// appendBeyond appends all buffers of the message except the first to b.
func (m *message) appendBeyond(b []byte) []byte {
	for _, piece := range m.data[min(1, len(m.data)):] {
		b = append(b, piece.ReadOnlyData()...)
	}
	return b
}

// copyFrom returns a copy of the message's data from part onward. part must be the end of the
// message's first buffer.
func (m *message) copyFrom(part []byte) []byte {
	_, beyond := m.first()
	return m.appendBeyond(append(make([]byte, 0, len(part)+beyond), part...))
}

func (m *message) free() { m.data.Free() }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	if out, ok := v.(mem.BufferSlice); ok {
		return out, nil
	}
	return nil, fmt.Errorf("cannot send a %T", v)
}

func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	in, ok := v.(*message)
	if !ok {
		return fmt.Errorf("cannot receive a %T", v)
	}
	if len(data) > 1 && data[0].Len() < wholeHeadBytes {
		in.data = mem.BufferSlice{data.MaterializeToBuffer(mem.DefaultBufferPool())}
		return nil
	}
	data.Ref()
	in.data = data
	return nil
}

func (codec) Name() string { return "muster" }

// request is the header of an Apply or Query request, which is sent in its first message.
type request struct {
	from, token, datacenter string
	forwarded               bool
	attempt                 attemptHead
	options                 mvcc.ReadOptions // only for a query
	have                    Stamp            // only for a query
}

func (r *request) toApply(command []byte) *ApplyRequest {
	return &ApplyRequest{From: r.from, Datacenter: r.datacenter, Token: r.token, Forwarded: r.forwarded, Command: command}
}

func (r *request) toQuery(query []byte) *QueryRequest {
	return &QueryRequest{From: r.from, Token: r.token, Forwarded: r.forwarded, Options: r.options, Have: r.have, Query: query}
}

// append appends the request's header to b. body is the length of the request's body, and room is
// the size limit of a message. first is how many bytes of the body fit into the first message.
func (r *request) append(b []byte, query bool, body, room int) (out []byte, first int) {
	start := len(b)
	b = append(b, wireFormat, 0)
	if r.forwarded {
		b[start+1] |= requestForwarded
	}
	b = appendText(b, r.from)
	b = appendText(b, r.token)
	b = appendText(b, r.datacenter)
	b = r.attempt.append(b, start+1)
	if query {
		b = append(b, byte(r.options.Mode))
		b = appendDuration(b, r.options.MaxStale)
		b = binary.AppendUvarint(b, r.options.Index)
		b = appendDuration(b, r.options.Wait)
		if r.have != (Stamp{}) {
			b[start+1] |= requestHave
			b = binary.AppendUvarint(b, r.have.Index)
			b = binary.AppendUvarint(b, r.have.Epoch)
		}
		if past := r.options.AsOf; past.Asked() {
			b[start+1] |= requestPast
			b = binary.AppendUvarint(b, past.Index)
			b = binary.AppendUvarint(b, uint64(past.At))
		}
	}
	return appendLength(b, start+1, requestSplit, body, room)
}

// appendLength completes a header for a body of the given length. If the body does not fit into a
// message of room bytes, appendLength sets splitFlag in b[flags] and appends the body's total
// length. first is how many bytes of the body go into this message.
func appendLength(b []byte, flags int, splitFlag byte, body, room int) (out []byte, first int) {
	if len(b)+body <= room {
		return b, body
	}
	b[flags] |= splitFlag
	b = binary.AppendUvarint(b, uint64(body))
	return b, max(room-len(b), 0)
}

func appendText(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

// appendDuration appends d to b. A negative duration is encoded as zero.
func appendDuration(b []byte, d time.Duration) []byte {
	return binary.AppendUvarint(b, uint64(max(d, 0)))
}

// errMalformed is wrapped by every error from decoding a message.
var errMalformed = errors.New("malformed message")

// reader decodes the fields of a message. After the first error, it keeps that error in err, and
// further reads return zero values.
type reader struct {
	rest   []byte
	beyond int // the bytes of the message in later buffers than rest
	err    error
}

func (r *reader) fail(what string) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %s", errMalformed, what)
	}
	r.rest = nil
}

func (r *reader) byte() byte {
	if len(r.rest) == 0 {
		r.fail("unexpected end of data")
		return 0
	}
	b := r.rest[0]
	r.rest = r.rest[1:]
	return b
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.fail("an integer is truncated or too large")
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *reader) duration() time.Duration {
	v := r.uvarint()
	if v > math.MaxInt64 {
		r.fail("a duration is too long")
		return 0
	}
	return time.Duration(v)
}

func (r *reader) flags(known byte) byte {
	b := r.byte()
	if b&^known != 0 {
		r.fail(fmt.Sprintf("unknown flags %#x", b&^known))
	}
	return b
}

// text reads a string of at most limit bytes. If the string equals known, text returns known, which
// avoids an allocation.
func (r *reader) text(name string, limit int, known string) string {
	n := r.uvarint()
	if n > uint64(limit) {
		r.fail(fmt.Sprintf("the %s has %d bytes, the limit is %d", name, n, limit))
		return ""
	}
	if n > uint64(len(r.rest)) {
		r.fail("unexpected end of data in the " + name)
		return ""
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	if string(b) == known {
		return known
	}
	return string(b)
}

// length returns the total length of the body that begins in this message. If split is true, it
// reads that length from the message. It fails if the length exceeds limit.
func (r *reader) length(split bool, limit int) int {
	here := len(r.rest) + r.beyond
	if !split && here > limit {
		r.fail(fmt.Sprintf("a body has %d bytes, the limit is %d", here, limit))
	}
	if !split {
		return here
	}
	n := r.uvarint()
	if n > uint64(limit) {
		r.fail(fmt.Sprintf("a body of %d bytes is announced, the limit is %d", n, limit))
		return 0
	}
	if uint64(here) >= n && r.err == nil {
		r.fail("a complete body is marked as split")
	}
	return int(n)
}

// decodeRequest decodes the first message of a request. data is the message's first buffer, and
// beyond is the number of bytes in its other buffers. part is the portion of the body within data,
// and aliases it. total is the length of the whole body.
func decodeRequest(data []byte, beyond int, query bool, knownFrom string) (q request, part []byte, total int, err error) {
	r := reader{rest: data, beyond: beyond}
	if form := r.byte(); r.err == nil && form != wireFormat {
		r.fail(fmt.Sprintf("unsupported message format %d; this agent supports %d", form, wireFormat))
	}
	known := requestForwarded | requestSplit | requestExpires | requestRepeat
	if query {
		known |= requestHave | requestPast
	}
	flags := r.flags(known)
	q.forwarded = flags&requestForwarded != 0
	q.from = r.text("sender's node ID", MaxIDBytes, knownFrom)
	q.token = r.text("token", MaxTokenBytes, "")
	q.datacenter = r.text("datacenter", MaxDatacenterBytes, "")
	q.attempt = r.attemptHead(flags)
	if query {
		q.options.Mode = mvcc.Mode(r.byte())
		q.options.MaxStale = r.duration()
		q.options.Index = r.uvarint()
		q.options.Wait = r.duration()
		q.options.Datacenter = q.datacenter
		if flags&requestHave != 0 {
			q.have = Stamp{Index: r.uvarint(), Epoch: r.uvarint()}
		}
		if flags&requestPast != 0 {
			q.options.AsOf = mvcc.PointInTime{Index: r.uvarint(), At: int64(r.uvarint())}
		}
	}
	total = r.length(flags&requestSplit != 0, MaxRequestBytes)
	return q, r.rest, total, r.err
}

// checkSize returns an error if a field of the request, or a body of the given length, exceeds its
// size limit.
func (r *request) checkSize(body int) error {
	for _, c := range []struct {
		name        string
		size, limit int
	}{
		{"sender's node ID", len(r.from), MaxIDBytes},
		{"token", len(r.token), MaxTokenBytes},
		{"datacenter", len(r.datacenter), MaxDatacenterBytes},
		{"request", body, MaxRequestBytes},
	} {
		if c.size > c.limit {
			return &mvcc.Error{Code: mvcc.TooLarge, Text: fmt.Sprintf("the %s has %d bytes, the limit is %d", c.name, c.size, c.limit)}
		}
	}
	return nil
}

// joined combines a header and a part of a body into one message. It copies the part only if that
// is small or fits into the header's buffer.
func joined(head, part []byte) mem.BufferSlice {
	switch {
	case len(part) == 0:
		return mem.BufferSlice{mem.SliceBuffer(head)}
	case len(part) <= cap(head)-len(head) || len(part) <= inlineBytes:
		return mem.BufferSlice{mem.SliceBuffer(append(head, part...))}
	}
	return mem.BufferSlice{mem.SliceBuffer(head), mem.SliceBuffer(part)}
}

// headRoom is enough bytes for the header of any reply, and for that of any request without its
// strings.
const headRoom = 160

// newHead allocates a buffer for a header of head bytes. It includes space for the body if the body
// is at most inlineBytes long.
func newHead(head, body int) []byte {
	if body <= inlineBytes {
		head += body
	}
	return make([]byte, 0, head)
}

// encodeResult encodes the result of an Apply call as a single message.
func encodeResult(result []byte) mem.BufferSlice {
	return joined(append(newHead(2, len(result)), wireFormat, replyResult), result)
}

// answer is the header of one reply to a query.
type answer struct {
	meta   mvcc.Meta
	more   bool
	same   bool
	digest Digest
}

// append appends the reply's header to b. body is the length of the reply's body, and room is the
// size limit of a message. first is how many bytes of the body fit into the first message.
func (a *answer) append(b []byte, body, room int) (out []byte, first int) {
	flags := byte(0)
	if a.meta.KnownLeader {
		flags |= answerKnownLeader
	}
	if a.more {
		flags |= answerMore
	}
	if a.same {
		flags |= answerSame
	}
	if a.meta.Generation.Known {
		flags |= answerGeneration | lineageFlag(a.meta)
	}
	if a.meta.Cached {
		flags |= answerCached
	}
	mode := byte(a.meta.Mode)
	if a.meta.Filtered {
		mode |= modeFiltered
	}
	if a.digest != (Digest{}) {
		mode |= modeDigest
	}
	start := len(b)
	b = append(b, wireFormat, replyAnswer, flags, mode)
	b = binary.AppendUvarint(b, a.meta.Index)
	b = binary.AppendUvarint(b, a.meta.Epoch)
	b = appendDuration(b, a.meta.LastContact)
	if a.meta.Generation.Known {
		b = appendGeneration(b, a.meta)
	}
	if mode&modeDigest != 0 {
		b = append(b, a.digest[:]...)
	}
	return appendLength(b, start+2, answerSplit, body, room)
}

// encodeError encodes the final message of a call that has failed.
func encodeError(kind byte, code mvcc.Code, text string) mem.BufferSlice {
	text = text[:min(len(text), MaxErrorBytes)]
	b := make([]byte, 0, 4+len(text))
	b = append(b, wireFormat, replyError, kind, byte(code))
	return mem.BufferSlice{mem.SliceBuffer(append(b, text...))}
}

// reply is one decoded message of a reply. Its part field aliases the message's buffer.
type reply struct {
	kind byte
	answer
	part  []byte
	total int   // the length of the whole body that begins in this message
	err   error // the error, if kind is replyError
}

// decodeReply decodes one message of a reply. data is the message's first buffer, and beyond is the
// number of bytes in its other buffers.
func decodeReply(data []byte, beyond int) (p reply, err error) {
	r := reader{rest: data, beyond: beyond}
	if form := r.byte(); r.err == nil && form != wireFormat {
		r.fail(fmt.Sprintf("unsupported message format %d; this agent supports %d", form, wireFormat))
	}
	p.kind = r.byte()
	switch p.kind {
	case replyResult:
		p.total = r.length(false, MaxBodyBytes)
	case replyAnswer:
		flags := r.flags(answerKnownLeader | answerMore | answerSplit | answerSame | answerGeneration | answerCached | answerLineage)
		p.meta.KnownLeader, p.meta.Cached = flags&answerKnownLeader != 0, flags&answerCached != 0
		p.more, p.same = flags&answerMore != 0, flags&answerSame != 0
		mode := r.byte()
		p.meta.Mode, p.meta.Filtered = mvcc.Mode(mode&^(modeFiltered|modeDigest)), mode&modeFiltered != 0
		p.meta.Index = r.uvarint()
		p.meta.Epoch = r.uvarint()
		p.meta.LastContact = r.duration()
		if flags&answerGeneration != 0 {
			p.meta.Generation, p.meta.Lineage = r.generation(flags)
		}
		if mode&modeDigest != 0 {
			for i := range p.digest {
				p.digest[i] = r.byte()
			}
		}
		p.total = r.length(flags&answerSplit != 0, maxReplyBytes)
	case replyPart:
		if len(r.rest) == 0 {
			r.fail("a part is empty")
		}
	case replyError:
		kind, code := r.byte(), mvcc.Code(r.byte())
		if kind == errorDenial {
			flags := r.flags(answerKnownLeader | answerLineage)
			p.meta.KnownLeader = flags&answerKnownLeader != 0
			p.meta.Generation, p.meta.Lineage = r.generation(flags)
		}
		text := r.rest[:min(len(r.rest), MaxErrorBytes)]
		r.rest = nil
		if r.err == nil {
			p.err = decodeError(kind, code, string(text), p.meta)
		}
	default:
		r.fail(fmt.Sprintf("unknown message type %d", p.kind))
	}
	p.part = r.rest
	return p, r.err
}

// decodeError rebuilds the error that a server has sent. An unknown kind becomes an internal error
// with the same text.
func decodeError(kind byte, code mvcc.Code, text string, meta mvcc.Meta) error {
	switch kind {
	case errorCanceled:
		return context.Canceled
	case errorDeadline:
		return context.DeadlineExceeded
	case errorRefused:
		return &unsent{&mvcc.Error{Code: code, Text: text}}
	case errorDenial:
		return &Denial{&mvcc.Error{Code: code, Text: text}, meta}
	case errorCoded:
		return &mvcc.Error{Code: code, Text: text}
	}
	return &mvcc.Error{Code: mvcc.Internal, Text: text}
}

// body reassembles the body of a request or reply from its messages.
type body struct {
	data  []byte
	total int
}

// begin starts a body of total bytes by copying its first message: part, which is in the first
// buffer of in, and all other buffers. It allocates at most 1 MiB, or the size of the data that has
// arrived if that is more, so a peer cannot claim memory merely by announcing a large total.
func (b *body) begin(in *message, part []byte, total int) {
	_, beyond := in.first()
	b.total = total
	b.data = append(make([]byte, 0, min(total, max(len(part)+beyond, 1<<20))), part...)
	b.data = in.appendBeyond(b.data)
}

// add appends the next message of the body: part, which is in the first buffer of in, and all other
// buffers of in.
func (b *body) add(in *message, part []byte) error {
	_, beyond := in.first()
	if err := checkPart(len(part)+beyond, b.total-len(b.data)); err != nil {
		return err
	}
	b.data = in.appendBeyond(append(b.data, part...))
	return nil
}

// checkPart returns an error if a part of n bytes is empty, or longer than the missing rest of its
// body.
func checkPart(n, missing int) error {
	if n == 0 || n > missing {
		return fmt.Errorf("%w: received a part of %d bytes with %d bytes remaining", errMalformed, n, missing)
	}
	return nil
}

func (b *body) complete() bool { return len(b.data) == b.total }

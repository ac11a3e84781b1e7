package subscription

import (
	"encoding/binary"
	"errors"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Request starts a subscription, or adds and removes queries in an existing one. The server
// confirms the request after it has sent the current result of every query.
type Request struct {
	// ID identifies the subscription. It is random, so that no other agent can guess it and change
	// the subscription.
	ID [16]byte
	// Serial numbers the requests of one subscription in increasing order, so that the server can
	// confirm each of them.
	Serial uint64
	Remove []uint64
	Add    []Query
}

// Query is one query that an agent adds to its subscription.
type Query struct {
	// Number identifies the query within the subscription. The agent never reuses a number.
	Number uint64
	Token  string
	// Query is encoded by [state.EncodeQuery].
	Query []byte
	// Have is the checksum of the result that the agent has, or zero.
	Have Checksum
}

// Kind is the kind of an [Event].
type Kind byte

// Kinds of events. After Denied or Declined, the query is no longer part of the subscription.
const (
	// Confirmed reports that a request has taken effect. The event's Number is the request's
	// serial, and its Index is the index of the server's state at that time.
	Confirmed Kind = 1
	// Changed carries a query's current result. The event's Parts are the differences from the
	// previous result, and may be empty.
	Changed Kind = 2
	// Denied reports that ACLs deny a query. The event's only part is the error text.
	Denied Kind = 3
	// Declined tells the agent to use an ordinary blocking query.
	Declined Kind = 4
)

// Event is a message from the server.
type Event struct {
	Kind   Kind
	Number uint64
	// Index and Changed are the result's index and last-modified index; see [state.QueryResult]. Epoch
	// changes with each snapshot restore, and Filtered reports that ACLs have removed rows; see
	// [mvcc.Meta].
	Index, Changed, Epoch uint64
	Filtered              bool
	Parts                 [][]byte
}

// Encode returns the body of the request.
func (r *Request) Encode() []byte {
	b := appendNumbers(r.ID[:len(r.ID):len(r.ID)], r.Serial, uint64(len(r.Remove)), uint64(len(r.Add)))
	b = appendNumbers(b, r.Remove...)
	for _, q := range r.Add {
		b = append(appendNumbers(b, q.Number), q.Have[:]...)
		b = appendBytes(appendBytes(b, q.Token), q.Query)
	}
	return b
}

// DecodeRequest reverses [Request.Encode]. The encoded queries in the result are slices of b.
func DecodeRequest(b []byte) (*Request, error) {
	in := reader{rest: b}
	r := &Request{ID: in.sum(), Serial: in.number()}
	removed, added := in.number(), in.number()
	if removed > MaxQueries || added > MaxQueries {
		in.fail()
	}
	for ; removed > 0 && in.err == nil; removed-- {
		r.Remove = append(r.Remove, in.number())
	}
	for ; added > 0 && in.err == nil; added-- {
		r.Add = append(r.Add, Query{Number: in.number(), Have: in.sum(), Token: string(in.bytes()), Query: in.bytes()})
	}
	if in.err != nil {
		return nil, &mvcc.Error{Code: mvcc.Invalid, Text: "cannot read the subscription request: " + in.err.Error()}
	}
	return r, nil
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendBytes[T string | []byte](b []byte, value T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

var errMalformed = errors.New("the message is truncated or malformed")

// reader decodes a message. After an error, it returns zero values.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) fail() { r.rest, r.err = nil, errMalformed }

func (r *reader) number() uint64 {
	value, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.rest = r.rest[n:]
	return value
}

func (r *reader) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.fail()
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) bytes() []byte { return r.take(r.number()) }

func (r *reader) sum() (s Checksum) {
	copy(s[:], r.take(uint64(len(s))))
	return s
}

package state

import (
	"fmt"
	"io"

	"github.com/muster-sd/muster/health"
)

// Queries, responses and results are encoded for RPCs as follows:
//
//	query     [kind 1][format 1][msgpack body]
//	response  [kind 1][format 1][msgpack body]
//	result    [format 1][msgpack body]
//
// A decoded response equals the value that [View.Query] returned, including its type and the
// difference between nil and empty. A client therefore gets the same result from a server as from a
// client agent.

// responseSpec describes a type that a query or command returns.
type responseSpec struct {
	kind       byte
	zero       any
	decodeBody func([]byte) (any, error)
	// readBody is like decodeBody for a stream. It is nil if the type has its own decoder, which
	// needs the whole body in memory.
	readBody func(io.Reader) (any, error)
}

// responseHeadBytes is the length of a response's kind and format.
const responseHeadBytes = 2

// newResponse describes R. A nil decode selects the msgpack library.
func newResponse[R any](kind byte, decode func([]byte) (R, error)) *responseSpec {
	var zero R
	spec := &responseSpec{kind: kind, zero: zero}
	if decode == nil {
		spec.readBody = readBody[R]
		decode = func(body []byte) (value R, err error) {
			err = decodeBody(body, &value)
			return value, err
		}
	}
	spec.decodeBody = func(body []byte) (any, error) { return decode(body) }
	return spec
}

func (r *responseSpec) encode(value any) ([]byte, error) {
	if entries, ok := value.([]health.Entry); ok {
		value = &entries // selects the compact encoding of package canonical
	}
	return encodeBody([]byte{r.kind, formatPlain}, value)
}

func (r *responseSpec) decode(b []byte) (any, error) {
	if err := r.checkHead(b); err != nil {
		return nil, err
	}
	return r.decoded(r.decodeBody(b[responseHeadBytes:]))
}

// checkHead returns an error unless b begins with the kind and the format of this response.
func (r *responseSpec) checkHead(b []byte) error {
	switch {
	case len(b) < responseHeadBytes:
		return truncated("response", len(b), responseHeadBytes)
	case b[0] != r.kind:
		return fmt.Errorf("unexpected response kind %d: expected kind %d (%T)", b[0], r.kind, r.zero)
	case b[1] != formatPlain:
		return newerFormat("response", b[1], formatPlain)
	}
	return nil
}

// decoded returns the result of decoding a body, with the response's kind added to an error.
func (r *responseSpec) decoded(value any, err error) (any, error) {
	if err != nil {
		return nil, fmt.Errorf("cannot decode the body of a response of kind %d: %w", r.kind, err)
	}
	return value, nil
}

// msgpackNil is the encoding of nil.
const msgpackNil = 0xc0

// decodeRow decodes a row that may be nil, using package canonical where possible.
func decodeRow[T any](body []byte) (*T, error) {
	if len(body) == 1 && body[0] == msgpackNil {
		return nil, nil
	}
	row := new(T)
	return row, decodeBody(body, row)
}

// EncodeQuery encodes a query for an RPC.
func EncodeQuery(q any) ([]byte, error) {
	spec := schema.queries.of(q)
	if spec == nil {
		return nil, fmt.Errorf("cannot encode a query of type %T", q)
	}
	return encodeBody([]byte{spec.kind, formatPlain}, q)
}

// DecodeQuery decodes a query. If the query comes from a newer release, the error
// names the supported version.
func DecodeQuery(b []byte) (any, error) {
	if len(b) < 2 {
		return nil, truncated("query", len(b), 2)
	}
	spec := schema.queries.byKind[b[0]]
	if spec == nil {
		return nil, newerKind("query", b[0])
	}
	if b[1] != formatPlain {
		return nil, newerFormat("query", b[1], formatPlain)
	}
	q := spec.new()
	if err := decodeBody(b[2:], q); err != nil {
		return nil, fmt.Errorf("cannot decode the body of a query of kind %d: %w", b[0], err)
	}
	return q, nil
}

// EncodeQueryResult encodes a [QueryResult.Value]. Use [WriteQueryResult] for a value that can be large.
func EncodeQueryResult(value any) ([]byte, error) {
	spec := schema.responses.of(value)
	if spec == nil {
		return nil, fmt.Errorf("cannot encode a response of type %T", value)
	}
	return spec.encode(value)
}

// DecodeQueryResult decodes the response to q.
func DecodeQueryResult(q any, b []byte) (any, error) {
	spec := schema.queries.of(q)
	if spec == nil {
		return nil, fmt.Errorf("unknown query type %T", q)
	}
	return spec.response.decode(b)
}

// EncodeResult encodes the result of a command.
func EncodeResult(r Result) ([]byte, error) {
	if r.Txn != nil && QueryResultSize(r.Txn) > maxKeptBuffer { // a transaction can return a whole tree
		return encodeLarge([]byte{formatPlain}, &r)
	}
	return encodeBody([]byte{formatPlain}, &r)
}

// DecodeResult decodes the result of a command.
func DecodeResult(b []byte) (Result, error) {
	var r Result
	if len(b) < 1 {
		return r, truncated("result", len(b), 1)
	}
	if b[0] != formatPlain {
		return r, newerFormat("result", b[0], formatPlain)
	}
	if err := decodeBody(b[1:], &r); err != nil {
		return Result{}, fmt.Errorf("cannot decode a result: %w", err)
	}
	return r, nil
}

func truncated(what string, size, header int) error {
	return fmt.Errorf("a %s of %d bytes is shorter than its header of %d bytes", what, size, header)
}

func newerKind(what string, kind byte) error {
	return fmt.Errorf("a %s of kind %d needs a newer Muster: this release supports protocol version %d", what, kind, ProtocolVersion)
}

func newerFormat(what string, format, supported byte) error {
	return fmt.Errorf("a %s in format %d needs a newer Muster: this release supports format %d", what, format, supported)
}

// encodeBody appends the msgpack of v to head.
func encodeBody(head []byte, v any) ([]byte, error) {
	e := encoders.Get().(*encoder)
	defer e.release()
	if err := e.encode(v); err != nil {
		return nil, err
	}
	return append(append(make([]byte, 0, len(head)+len(e.body)), head...), e.body...), nil
}

// decodeBody decodes msgpack into v, using a decoder from a pool.
func decodeBody(b []byte, v any) error {
	d := replayers.Get().(*decoder)
	err := d.decode(b, v)
	if err == nil {
		replayers.Put(d)
	}
	return err
}

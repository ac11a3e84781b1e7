package state

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

// This file encodes and decodes responses as streams, so that a large response need not be in
// memory twice: once as rows, and once as bytes.

// WriteQueryResult writes the encoding of a [QueryResult.Value] to w. It needs the same small amount of memory
// for a value of any size, and writes the same bytes each time that it is called with the same value.
func WriteQueryResult(w io.Writer, value any) error {
	spec := schema.responses.of(value)
	if spec == nil {
		return fmt.Errorf("cannot encode a response of type %T", value)
	}
	return writeBody(w, []byte{spec.kind, formatPlain}, value)
}

// ReadQueryResult is like [DecodeQueryResult], but reads a response of size bytes from r.
func ReadQueryResult(q any, r io.Reader, size int) (any, error) {
	spec := schema.queries.of(q)
	if spec == nil {
		return nil, fmt.Errorf("unknown query type %T", q)
	}
	response, head := spec.response, min(size, responseHeadBytes)
	if response.readBody == nil {
		head = size
	}
	b := make([]byte, head)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	if head == size {
		return response.decode(b)
	}
	if err := response.checkHead(b); err != nil {
		return nil, err
	}
	return response.decoded(response.readBody(r))
}

// readBody decodes the msgpack in r as an R.
func readBody[R any](r io.Reader) (_ any, err error) {
	defer recoverDamage(&err)
	var value R
	err = codec.NewDecoder(bufio.NewReader(r), handle).Decode(&value)
	return value, err
}

// encodeLarge is like [encodeBody]. It encodes v twice, first only to measure it, because a buffer
// that grows during the encoding would allocate several times the final size.
func encodeLarge(head []byte, v any) ([]byte, error) {
	var size byteCounter
	if err := writeBody(&size, head, v); err != nil {
		return nil, err
	}
	b := bytes.NewBuffer(make([]byte, 0, size.n))
	err := writeBody(b, head, v)
	return b.Bytes(), err
}

// streamEncoder writes msgpack to an [io.Writer]. It is not safe for concurrent use.
type streamEncoder struct {
	out     *bufio.Writer
	library *codec.Encoder // writes to out
	byHand  canonical.Codec
}

// streamEncoders is a pool, because creating an encoder costs more than using it once.
var streamEncoders = sync.Pool{New: func() any {
	out := bufio.NewWriterSize(nil, streamBufferBytes)
	return &streamEncoder{out: out, library: codec.NewEncoder(out, handle)}
}}

// writeBody writes head and the msgpack of v to w.
func writeBody(w io.Writer, head []byte, v any) error {
	e := streamEncoders.Get().(*streamEncoder)
	e.out.Reset(w)
	_, _ = e.out.Write(append(e.out.AvailableBuffer(), head...)) // Flush reports the error
	err := e.encode(v)
	if flushErr := e.out.Flush(); flushErr != nil {
		return flushErr // the library reports the same error, but only as text
	}
	if err != nil {
		return fmt.Errorf("cannot encode a %T: %w", v, err)
	}
	e.out.Reset(nil)
	streamEncoders.Put(e)
	return nil
}

// encode writes v. The library can stream any value, but package canonical is several times as fast.
// That package appends to a buffer, so encode gives it the most common lists one row at a time.
func (e *streamEncoder) encode(v any) error {
	switch v := v.(type) {
	case []*kv.Entry:
		return streamRows(e, v)
	case []*health.Check:
		return streamRows(e, v)
	case []*catalog.Node:
		return streamRows(e, v)
	case []health.Entry:
		_, err := e.out.Write(e.byHand.AppendListHeader(e.out.AvailableBuffer(), len(v), v != nil))
		for i := 0; i < len(v) && err == nil; i++ {
			_, err = e.out.Write(e.byHand.AppendEntry(e.out.AvailableBuffer(), v, i))
		}
		return err
	}
	if isSmallRow(v) {
		if row, ok := e.byHand.Write(e.out.AvailableBuffer(), v); ok {
			_, err := e.out.Write(row)
			return err
		}
	}
	return e.library.Encode(v)
}

func streamRows[Row any](e *streamEncoder, rows []*Row) error {
	_, err := e.out.Write(e.byHand.AppendListHeader(e.out.AvailableBuffer(), len(rows), rows != nil))
	for i := 0; i < len(rows) && err == nil; i++ {
		err = e.encode(rows[i])
	}
	return err
}

// isSmallRow reports whether v is a row that is small enough to be encoded into a buffer. A server
// keeps that buffer for each caller that reads slowly, so a key with a large value does not qualify.
func isSmallRow(v any) bool {
	switch row := v.(type) {
	case *kv.Entry:
		return row != nil && len(row.Value) <= streamBufferBytes
	case *health.Check:
		return row != nil
	case *catalog.Node:
		return row != nil
	}
	return false
}

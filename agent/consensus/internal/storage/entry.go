package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/hashicorp/raft"
)

// timeBytes is the length of an entry's encoded timestamp. timeBytesWithSeconds applies instead if
// the time zone's offset is not a whole number of minutes.
const (
	timeBytes            = 15
	timeBytesWithSeconds = 16
)

var errTruncated = errors.New("the entry is truncated")

// parseEntry decodes an entry in raft-wal's encoding: index, term and type as varints,
// length-prefixed data and extensions, and the append time. The result aliases b. It replaces the
// library's decoder, which copies the data and panics on truncated input.
func parseEntry(b []byte) (e raft.Log, err error) {
	var kind uint64
	for _, into := range []*uint64{&e.Index, &e.Term, &kind} {
		*into, b, err = readNumber(b)
		if err != nil {
			return e, err
		}
	}
	if kind > math.MaxUint8 {
		return e, fmt.Errorf("entry type %d is out of range", kind)
	}
	e.Type = raft.LogType(kind)
	for _, into := range []*[]byte{&e.Data, &e.Extensions} {
		*into, b, err = readBytes(b)
		if err != nil {
			return e, err
		}
	}
	if len(b) != timeBytes && len(b) != timeBytesWithSeconds {
		return e, fmt.Errorf("invalid timestamp of %d bytes", len(b))
	}
	return e, e.AppendedAt.UnmarshalBinary(b)
}

func readNumber(b []byte) (n uint64, rest []byte, err error) {
	n, width := binary.Uvarint(b)
	if width <= 0 {
		return 0, nil, errTruncated
	}
	return n, b[width:], nil
}

// readBytes reads a length-prefixed byte string. An empty one is nil.
func readBytes(b []byte) (raw, rest []byte, err error) {
	n, b, err := readNumber(b)
	if err != nil || n == 0 {
		return nil, b, err
	}
	if n > uint64(len(b)) {
		return nil, nil, errTruncated
	}
	return b[:n:n], b[n:], nil
}

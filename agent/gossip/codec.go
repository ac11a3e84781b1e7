package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"
)

// errShort means that the input ended in the middle of a value.
var errShort = errors.New("unexpected end of data")

// reader decodes values from the front of a byte slice. After the first error, its methods return
// zero values, so the caller can check for errors once, with end.
type reader struct {
	b   []byte
	err error
}

func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
	r.b = nil
}

func (r *reader) byte() byte {
	if len(r.b) < 1 {
		r.fail(errShort)
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

func (r *reader) fixed64() uint64 {
	if len(r.b) < 8 {
		r.fail(errShort)
		return 0
	}
	v := binary.BigEndian.Uint64(r.b)
	r.b = r.b[8:]
	return v
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.fail(errShort)
		return 0
	}
	r.b = r.b[n:]
	return v
}

// bytes reads a length-prefixed field of at most limit bytes. The result aliases the reader's
// input.
func (r *reader) bytes(limit int) []byte {
	n := r.uvarint()
	if r.err != nil {
		return nil
	}
	if n > uint64(limit) {
		r.fail(fmt.Errorf("field is %d bytes; the limit is %d", n, limit))
		return nil
	}
	if uint64(len(r.b)) < n {
		r.fail(errShort)
		return nil
	}
	v := r.b[:n]
	r.b = r.b[n:]
	return v
}

func (r *reader) string(limit int) string {
	v := string(r.bytes(limit))
	if !utf8.ValidString(v) {
		r.fail(fmt.Errorf("%q is not UTF-8", v))
		return ""
	}
	return v
}

// name reads a member name, and fails if the name is empty.
func (r *reader) name() string {
	v := r.string(maxName)
	if v == "" {
		r.fail(errors.New("a name is empty"))
	}
	return v
}

// time reads a Lamport time.
func (r *reader) time() uint64 {
	v := r.uvarint()
	if v >= maxTime {
		r.fail(fmt.Errorf("logical time %d is out of range", v))
		return 0
	}
	return v
}

// duration reads a duration that is encoded in milliseconds.
func (r *reader) duration() time.Duration {
	v := r.uvarint()
	if v > uint64(1<<62/time.Millisecond) {
		r.fail(fmt.Errorf("age of %d ms is out of range", v))
		return 0
	}
	return time.Duration(v) * time.Millisecond
}

// end returns the first decoding error. Unread trailing bytes are also an error.
func (r *reader) end() error {
	if r.err == nil && len(r.b) > 0 {
		r.err = fmt.Errorf("%d trailing bytes", len(r.b))
	}
	return r.err
}

func appendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

func appendBytes(b, s []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}

func appendDuration(b []byte, d time.Duration) []byte {
	return binary.AppendUvarint(b, uint64(max(d, 0)/time.Millisecond))
}

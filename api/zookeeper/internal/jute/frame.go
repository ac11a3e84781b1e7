// Package jute implements the server side of ZooKeeper's wire format: length-prefixed frames of
// big-endian records. It never allocates memory according to a length that a client claims.
package jute

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// ErrMalformed is wrapped by every error about the bytes that a client sent.
var ErrMalformed = errors.New("invalid ZooKeeper request")

const (
	prefixBytes = 4
	// A Reader's buffer starts at minBuffer bytes, and doubles whenever a read fills it. It grows
	// beyond maxReadAhead only if a single frame needs the space.
	minBuffer    = 1 << 10
	maxReadAhead = 128 << 10
)

// Reader splits a stream into frames.
type Reader struct {
	From io.Reader

	buf  []byte
	next int // offset of the first unconsumed byte
}

// Buffered returns the bytes that were read and not yet consumed.
func (r *Reader) Buffered() []byte { return r.buf[r.next:] }

// Next consumes a frame of at most limit bytes. It returns nil if no whole frame is buffered.
// The frame is valid until the next call of Fill.
func (r *Reader) Next(limit int) ([]byte, error) {
	b := r.Buffered()
	if len(b) < prefixBytes {
		return nil, nil
	}
	n := int(int32(binary.BigEndian.Uint32(b)))
	if n < 0 || n > limit {
		return nil, fmt.Errorf("%w: the frame has a length of %d bytes, and the limit is %d", ErrMalformed, n, limit)
	}
	if len(b)-prefixBytes < n {
		return nil, nil
	}
	r.next += prefixBytes + n
	return b[prefixBytes : prefixBytes+n], nil
}

// NextSize returns the length of the next frame, or zero if that is not known yet.
func (r *Reader) NextSize() int {
	if b := r.Buffered(); len(b) >= prefixBytes {
		return int(int32(binary.BigEndian.Uint32(b)))
	}
	return 0
}

// Fill reads from the stream once.
func (r *Reader) Fill() error {
	rest, size := r.Buffered(), cap(r.buf)
	switch {
	case len(rest) == size, len(r.buf) == size && size < maxReadAhead:
		r.buf = append(make([]byte, 0, max(2*size, minBuffer)), rest...)
	case len(rest) == 0 && size > maxReadAhead:
		r.buf = make([]byte, 0, maxReadAhead)
	case r.next > 0:
		r.buf = append(r.buf[:0], rest...)
	}
	r.next = 0
	n, err := r.From.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf = r.buf[:len(r.buf)+n]
	if n > 0 {
		return nil
	}
	return err
}

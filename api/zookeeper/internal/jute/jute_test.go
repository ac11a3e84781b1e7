package jute

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
)

// decodeAll returns the requests in a stream and the error that ends it.
func decodeAll(t *testing.T, from io.Reader, size int) (requests []Request, err error) {
	r := Reader{From: from}
	for err == nil {
		var frame []byte
		if frame, err = r.Next(1 << 20); frame != nil {
			if h, err := DecodeHandshake(frame); err == nil && len(h.Password)+28 > len(frame) {
				t.Errorf("a password of %d bytes in a frame of %d", len(h.Password), len(frame))
			}
			var request Request
			err = request.Decode(bytes.Clone(frame))
			if n := elements(&request); n > len(frame) {
				t.Errorf("%d elements from a frame of %d bytes", n, len(frame))
			}
			requests = append(requests, request)
		} else if err == nil {
			err = r.Fill()
		}
	}
	if cap(r.buf) > max(minBuffer, 2*size) {
		t.Errorf("a buffer of %d bytes for a stream of %d", cap(r.buf), size)
	}
	return requests, err
}

func elements(r *Request) int {
	n := len(r.Path) + len(r.Data) + cap(r.ACL) + cap(r.Parts)
	if w := r.Watches; w != nil {
		n += cap(w.Data) + cap(w.Exist) + cap(w.Child) + cap(w.Persistent) + cap(w.Recursive)
	}
	for i := range r.Parts {
		n += elements(&r.Parts[i])
	}
	return n
}

// FuzzRequests checks that memory is bounded by the input, and that the result does not depend
// on how the stream is split.
func FuzzRequests(f *testing.F) {
	for opcode := range opcodeNames {
		for _, filler := range []string{"\x00", "\x7f", "\xff", "\x00\x00\x00\x01\x00"} {
			var e Encoder
			for _, n := range []int{40, minBuffer} {
				e.Begin()
				e.Int(1)
				e.Int(int32(opcode))
				e.Bytes = append(e.Bytes, strings.Repeat(filler, n)...)
				e.End()
			}
			f.Add(e.Bytes)
		}
	}
	f.Add([]byte("\x00\x10\x00\x00claims a megabyte"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		whole, err := decodeAll(t, bytes.NewReader(stream), len(stream))
		if err != io.EOF && !errors.Is(err, ErrMalformed) {
			t.Errorf("unexpected error %v", err)
		}
		split, splitErr := decodeAll(t, iotest.OneByteReader(bytes.NewReader(stream)), len(stream))
		if !reflect.DeepEqual(whole, split) || err.Error() != splitErr.Error() {
			t.Errorf("read at once: %+v, %v\nbyte by byte: %+v, %v", whole, err, split, splitErr)
		}
	})
}

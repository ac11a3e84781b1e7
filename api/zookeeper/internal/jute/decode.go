package jute

import (
	"encoding/binary"
	"fmt"

	"github.com/muster-sd/muster/kv/znode"
)

// decoder reads the fields of a frame. After the first error, it returns zero values.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail(format string, args ...any) {
	if d.err == nil {
		d.rest, d.err = nil, fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
	}
}

func (d *decoder) take(n int) []byte {
	if n < 0 || n > len(d.rest) {
		d.fail("a field has a length of %d bytes, and the frame has %d left", n, len(d.rest))
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) bool() bool {
	b := d.take(1)
	return b != nil && b[0] != 0
}

func (d *decoder) int() int32 {
	if b := d.take(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (d *decoder) long() int64 {
	if b := d.take(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// buffer decodes a length-prefixed sequence of bytes, and returns nil if it is null. The result
// shares memory with the frame.
func (d *decoder) buffer() []byte {
	if n := d.int(); n != null {
		return d.take(int(n))
	}
	return nil
}

func (d *decoder) string() string { return string(d.buffer()) }

func (d *decoder) strings() (list []string) {
	for n := d.int(); n > 0 && d.err == nil; n-- {
		list = append(list, d.string())
	}
	return list
}

func (d *decoder) acl() (list []znode.Grant) {
	for n := d.int(); n > 0 && d.err == nil; n-- {
		list = append(list, znode.Grant{Perms: znode.Perm(d.int()), Scheme: d.string(), ID: d.string()})
	}
	return list
}

package zktest

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// The error codes that tests expect.
const (
	NoNode       = -101
	badVersion   = -103
	nodeExists   = -110
	sessionMoved = -118
)

// Stat is the metadata of a node.
type Stat struct {
	Czxid, Mzxid, Ctime, Mtime  int64
	Version, Cversion, Aversion int32
	Owner                       int64
	Length, Children            int32
	Pzxid                       int64
}

// Event is a watch notification.
type Event struct {
	Type, State int32
	Path        string
}

// Reply is the reply to any request.
type Reply struct {
	Op      Op
	Zxid    int64
	Code    int32
	Path    string
	Data    []byte
	Names   []string // sorted, since the protocol promises no order
	ACL     []Grant
	Number  int32
	Stat    Stat
	Results []Reply
	Events  []Event // watch events that arrived since the previous reply
}

// decoder reads values in the Jute encoding. Past the end of its input, it returns zeros.
type decoder struct {
	rest      []byte
	truncated bool
}

func (d *decoder) take(n int) []byte {
	if n > len(d.rest) {
		d.rest, d.truncated = nil, true
		return make([]byte, 8)
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) int32() int32   { return int32(binary.BigEndian.Uint32(d.take(4))) }
func (d *decoder) int64() int64   { return int64(binary.BigEndian.Uint64(d.take(8))) }
func (d *decoder) bool() bool     { return d.take(1)[0] != 0 }
func (d *decoder) string() string { return string(d.bytes()) }

func (d *decoder) bytes() []byte {
	n := d.int32()
	if n < 0 {
		return nil
	}
	return d.take(int(n))
}

// list decodes a vector. A null vector is nil, and an empty one is not.
func list[T any](d *decoder, element func() T) []T {
	n := int(d.int32())
	if n < 0 {
		return nil
	}
	out := []T{}
	for len(out) < n && !d.truncated {
		out = append(out, element())
	}
	return out
}

func (d *decoder) stat() Stat {
	return Stat{d.int64(), d.int64(), d.int64(), d.int64(), d.int32(), d.int32(), d.int32(), d.int64(), d.int32(), d.int32(), d.int64()}
}

// body decodes the body of a reply whose opcode is known.
func (d *decoder) body(r *Reply) {
	switch r.Op {
	case Create, Sync:
		r.Path = d.string()
	case Create2, CreateContainer, CreateTTL:
		r.Path, r.Stat = d.string(), d.stat()
	case Exists, SetData, SetACL:
		r.Stat = d.stat()
	case GetData:
		r.Data, r.Stat = d.bytes(), d.stat()
	case GetACL:
		r.ACL, r.Stat = list(d, func() Grant { return Grant{d.int32(), d.string(), d.string()} }), d.stat()
	case GetChildren, GetEphemerals:
		r.Names = list(d, d.string)
	case GetChildren2:
		r.Names, r.Stat = list(d, d.string), d.stat()
	case WhoAmI:
		r.Names = list(d, func() string { return d.string() + ":" + d.string() })
	case CountChildren, AddWatch, Failure:
		r.Number = d.int32()
	case Multi, MultiRead:
		for {
			op, done, code := Op(d.int32()), d.bool(), d.int32()
			if done || d.truncated {
				break
			}
			result := Reply{Op: op, Code: code}
			d.body(&result)
			r.Results = append(r.Results, result)
		}
	}
	slices.Sort(r.Names)
}

// finish returns an error unless exactly the whole input was decoded.
func (d *decoder) finish() error {
	switch {
	case d.truncated:
		return fmt.Errorf("%w: truncated frame", errProtocol)
	case len(d.rest) > 0:
		return fmt.Errorf("%w: %d extra bytes in a frame", errProtocol, len(d.rest))
	}
	return nil
}

package canonical

import (
	"encoding/binary"
	"math"
	"slices"
)

// This file encodes and decodes the basic msgpack values, such as integers, strings and maps, from
// which canonical.go builds its structs.

const (
	packNil   = 0xc0
	packFalse = 0xc2
	packTrue  = 0xc3
)

// mapOf encodes or decodes a struct field that is a map with string keys. It calls value for each
// of the map's values.
func mapOf[V any](c *Codec, name string, m *map[string]V, value func(*V)) {
	if !c.key(name, *m == nil) {
		return
	}
	n, there := c.pairs(len(*m), *m != nil)
	if !c.reading {
		c.keys = sortedNames(c.keys, *m)
		for _, key := range c.keys {
			v := (*m)[key]
			c.rawText(&key)
			value(&v)
		}
		return
	}
	*m = nil
	if there {
		*m = make(map[string]V, n)
	}
	for ; n > 0 && !c.failed; n-- {
		var key string
		var v V
		c.rawText(&key)
		value(&v)
		(*m)[key] = v
	}
}

// sortedNames returns the sorted keys of m. It reuses the memory of names.
func sortedNames[V any](names []string, m map[string]V) []string {
	names = names[:0]
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// key encodes or decodes the name of a field, which must be shorter than 32 bytes. It reports
// whether the field's value follows. The result is false for a zero field of a sparse struct, which
// is omitted entirely.
func (c *Codec) key(name string, zero bool) bool {
	if !c.reading {
		if c.sparse {
			if zero {
				return false
			}
			c.count++
		}
		c.b = append(append(c.b, 0xa0|byte(len(name))), name...)
		return true
	}
	end := c.at + 1 + len(name)
	if end > len(c.b) || c.b[c.at] != 0xa0|byte(len(name)) || string(c.b[c.at+1:end]) != name {
		if !c.sparse {
			c.fail()
		}
		return false
	}
	c.count--
	c.at = end
	return true
}

// fail marks the input as unsupported, and skips the rest of it, so that all further reads fail
// too.
func (c *Codec) fail() {
	c.failed = true
	c.at = len(c.b)
}

// structState is the state that [Codec.end] needs to finish a struct: the field count of the
// enclosing struct, and the offset of this struct's header in the output.
type structState struct{ count, head int }

// fields starts encoding or decoding a struct. n is its number of fields, and is ignored for a
// sparse struct. Pass the result to [Codec.end].
func (c *Codec) fields(n int) structState {
	o := structState{c.count, len(c.b)}
	switch {
	case !c.sparse:
		if got, there := c.pairs(n, true); got != n || !there {
			c.fail()
		}
	case c.reading:
		c.count, _ = c.pairs(0, true)
	default:
		c.count = 0
		c.b = append(c.b, 0xde, 0, 0) // end fills in the number of fields
	}
	return o
}

// end finishes a struct that [Codec.fields] started, and resumes the enclosing struct.
func (c *Codec) end(o structState) {
	switch {
	case !c.sparse:
	case !c.reading:
		binary.BigEndian.PutUint16(c.b[o.head+1:], uint16(c.count))
	case c.count != 0:
		c.fail()
	}
	c.count = o.count
}

// present handles a value that may be nil, and reports whether a non-nil value follows. When
// encoding, it writes a msgpack nil if the parameter "there" is false. When decoding, it consumes a
// nil if one comes next.
func (c *Codec) present(there bool) bool {
	switch {
	case c.reading:
		if c.at < len(c.b) && c.b[c.at] == packNil {
			c.at++
			return false
		}
		return !c.failed
	case !there:
		c.b = append(c.b, packNil)
	}
	return there
}

// pairs encodes or decodes the header of a map with n entries. It returns the number of entries,
// and false if the map is nil.
func (c *Codec) pairs(n int, there bool) (int, bool) { return c.length(n, there, 0x80, 0xde) }

// nextMapHas reports whether the input continues with a map of n entries, without consuming it. n
// must be from 16 to 65535.
func (c *Codec) nextMapHas(n int) bool {
	rest := c.b[c.at:]
	return len(rest) >= 3 && rest[0] == 0xde && int(binary.BigEndian.Uint16(rest[1:])) == n
}

// list encodes or decodes the header of a list with n elements. It returns the number of elements,
// and false if the list is nil.
func (c *Codec) list(n int, there bool) (int, bool) { return c.length(n, there, 0x90, 0xdc) }

// length encodes or decodes the header of a list or map. The parameters short and long are msgpack
// type bytes. A length below 16 is stored in the low bits of short. A 16-bit length follows the
// byte long, and a 32-bit length follows the byte long+1.
func (c *Codec) length(n int, there bool, short, long byte) (int, bool) {
	if !c.present(there) {
		return 0, false
	}
	if !c.reading {
		switch {
		case n < 16:
			c.b = append(c.b, short|byte(n))
		case n <= math.MaxUint16:
			c.b = binary.BigEndian.AppendUint16(append(c.b, long), uint16(n))
		default:
			c.b = binary.BigEndian.AppendUint32(append(c.b, long+1), uint32(n))
		}
		return n, true
	}
	switch head := c.take(1); {
	case head == nil:
		return 0, false
	case head[0]&0xf0 == short:
		n = int(head[0] & 0x0f)
	case head[0] == long:
		n = int(c.readBigEndian(2))
	case head[0] == long+1:
		n = int(c.readBigEndian(4))
	default:
		c.fail()
	}
	if n > len(c.b)-c.at { // each element needs at least one byte
		c.fail()
	}
	if c.failed {
		return 0, false
	}
	return n, true
}

// take consumes and returns the next n bytes of the input. If fewer remain, it fails the decoding
// and returns nil.
func (c *Codec) take(n int) []byte {
	if n < 0 || n > len(c.b)-c.at {
		c.fail()
		return nil
	}
	c.at += n
	return c.b[c.at-n : c.at]
}

// readBigEndian reads an unsigned big-endian integer of n bytes.
func (c *Codec) readBigEndian(n int) (v uint64) {
	for _, b := range c.take(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

func (c *Codec) number(name string, v *uint64) {
	if !c.key(name, *v == 0) {
		return
	}
	if c.reading {
		*v = c.readUnsigned()
	} else {
		c.unsigned(*v)
	}
}

func (c *Codec) readUnsigned() uint64 {
	switch head := c.take(1); {
	case head == nil:
	case head[0] < 0x80:
		return uint64(head[0])
	case head[0] >= 0xcc && head[0] <= 0xcf:
		return c.readBigEndian(1 << (head[0] - 0xcc))
	default:
		c.fail()
	}
	return 0
}

func (c *Codec) unsigned(v uint64) {
	switch {
	case v <= math.MaxInt8:
		c.b = append(c.b, byte(v))
	case v <= math.MaxUint8:
		c.b = append(c.b, 0xcc, byte(v))
	case v <= math.MaxUint16:
		c.b = binary.BigEndian.AppendUint16(append(c.b, 0xcd), uint16(v))
	case v <= math.MaxUint32:
		c.b = binary.BigEndian.AppendUint32(append(c.b, 0xce), uint32(v))
	default:
		c.b = binary.BigEndian.AppendUint64(append(c.b, 0xcf), v)
	}
}

// integer encodes or decodes a struct field that is a signed integer.
func integer[T ~int | ~int32 | ~int64](c *Codec, name string, v *T) {
	if !c.key(name, *v == 0) {
		return
	}
	if !c.reading {
		c.signed(int64(*v))
		return
	}
	head := c.take(1)
	switch {
	case head == nil:
	case head[0] < 0x80, head[0] >= 0xe0:
		*v = T(int8(head[0]))
	case head[0] == 0xd0:
		*v = T(int8(c.readBigEndian(1)))
	case head[0] == 0xd1:
		*v = T(int16(c.readBigEndian(2)))
	case head[0] == 0xd2:
		*v = T(int32(c.readBigEndian(4)))
	case head[0] == 0xd3:
		*v = T(int64(c.readBigEndian(8)))
	default:
		c.fail()
	}
}

func (c *Codec) signed(v int64) {
	switch {
	case v >= -32 && v <= math.MaxInt8:
		c.b = append(c.b, byte(v))
	case v == int64(int8(v)):
		c.b = append(c.b, 0xd0, byte(v))
	case v == int64(int16(v)):
		c.b = binary.BigEndian.AppendUint16(append(c.b, 0xd1), uint16(v))
	case v == int64(int32(v)):
		c.b = binary.BigEndian.AppendUint32(append(c.b, 0xd2), uint32(v))
	default:
		c.b = binary.BigEndian.AppendUint64(append(c.b, 0xd3), uint64(v))
	}
}

func (c *Codec) flag(name string, v *bool) {
	if !c.key(name, !*v) {
		return
	}
	if !c.reading {
		b := byte(packFalse)
		if *v {
			b = packTrue
		}
		c.b = append(c.b, b)
		return
	}
	head := c.take(1)
	if head == nil || (head[0] != packTrue && head[0] != packFalse) {
		c.fail()
		return
	}
	*v = head[0] == packTrue
}

func (c *Codec) bytes(name string, v *[]byte) {
	if !c.key(name, *v == nil) {
		return
	}
	there := c.present(*v != nil)
	if !c.reading {
		if there {
			c.b = append(c.lengthOfText(len(*v), 0xc4), *v...)
		}
		return
	}
	*v = nil
	if !there {
		return
	}
	head := c.take(1)
	if head == nil || head[0] < 0xc4 || head[0] > 0xc6 {
		c.fail()
		return
	}
	raw := c.take(int(c.readBigEndian(1 << (head[0] - 0xc4))))
	*v = append(make([]byte, 0, len(raw)), raw...)
}

// lengthOfText returns c.b with the header of a string or byte slice of length n appended. The type
// byte is long, long+1 or long+2, for a length of 8, 16 or 32 bits.
func (c *Codec) lengthOfText(n int, long byte) []byte {
	switch {
	case n <= math.MaxUint8:
		return append(c.b, long, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(c.b, long+1), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(c.b, long+2), uint32(n))
}

func (c *Codec) text(name string, v *string) {
	if c.key(name, *v == "") {
		c.rawText(v)
	}
}

func (c *Codec) rawText(v *string) {
	if c.reading {
		*v = ""
		if raw := c.rawBytes(); len(raw) > 0 {
			*v = c.texts.get(raw, func(text string) string { return text })
		}
		return
	}
	if len(*v) < 32 {
		c.b = append(c.b, 0xa0|byte(len(*v)))
	} else {
		c.b = c.lengthOfText(len(*v), 0xd9)
	}
	c.b = append(c.b, *v...)
}

// rawBytes decodes a string, and returns its bytes without copying them.
func (c *Codec) rawBytes() []byte {
	head := c.take(1)
	switch {
	case head == nil:
	case head[0]&0xe0 == 0xa0:
		return c.take(int(head[0] & 0x1f))
	case head[0] >= 0xd9 && head[0] <= 0xdb:
		return c.take(int(c.readBigEndian(1 << (head[0] - 0xd9))))
	default:
		c.fail()
	}
	return nil
}

func (c *Codec) textList(name string, v *[]string) {
	if c.key(name, *v == nil) {
		c.rawTextList(v)
	}
}

func (c *Codec) rawTextList(v *[]string) {
	start := c.at
	n, there := c.list(len(*v), *v != nil)
	if !c.reading {
		for i := range *v {
			c.rawText(&(*v)[i])
		}
		return
	}
	first := c.at
	c.skipStrings(n)
	if !there || c.failed {
		*v = nil
		return
	}
	*v = c.lists.get(c.b[start:c.at], func(string) []string {
		c.at = first
		list := make([]string, n)
		for i := range list {
			c.rawText(&list[i])
		}
		return list
	})
}

// skipStrings advances the input past n strings.
func (c *Codec) skipStrings(n int) {
	for ; n > 0 && !c.failed; n-- {
		c.rawBytes()
	}
}

func (c *Codec) textMap(name string, v *map[string]string) {
	if !c.key(name, *v == nil) {
		return
	}
	start := c.at
	n, there := c.pairs(len(*v), *v != nil)
	if !c.reading {
		c.keys = sortedNames(c.keys, *v)
		for _, key := range c.keys {
			value := (*v)[key]
			c.rawText(&key)
			c.rawText(&value)
		}
		return
	}
	first := c.at
	c.skipStrings(2 * n)
	if !there || c.failed {
		*v = nil
		return
	}
	*v = c.textMaps.get(c.b[start:c.at], func(string) map[string]string {
		c.at = first
		m := make(map[string]string, n)
		for range n {
			var key, value string
			c.rawText(&key)
			c.rawText(&value)
			m[key] = value
		}
		return m
	})
}

// internTable is a fixed-size cache of decoded values, indexed by a hash of their encoding, so that
// equal values can share memory. The values that it returns are shared, and must not be modified.
type internTable[V any] struct{ slots []internSlot[V] }

type internSlot[V any] struct {
	raw   string
	value V
}

// get returns the decoded value of raw. It calls read to decode raw unless the value is already
// cached.
func (s *internTable[V]) get(raw []byte, read func(string) V) V {
	if len(raw) > maxInternBytes {
		return read(string(raw))
	}
	if s.slots == nil {
		s.slots = make([]internSlot[V], 1<<internBits)
	}
	at := &s.slots[slotOf(raw)]
	if at.raw != string(raw) {
		at.raw = string(raw)
		at.value = read(at.raw)
	}
	return at.value
}

// slotOf returns the position of raw in an [internTable]. It uses a multiplicative hash of the
// length and of the last eight bytes, because numbered names such as web-17 differ at their end.
func slotOf(raw []byte) int {
	h := uint64(len(raw))
	for _, b := range raw[max(0, len(raw)-8):] {
		h = h<<8 ^ h>>56 ^ uint64(b)
	}
	return int(h * 0x9e3779b97f4a7c15 >> (64 - internBits))
}

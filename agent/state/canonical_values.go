package state

import (
	"encoding/binary"
	"math"
	"slices"
)

// This file encodes and decodes the msgpack values of which canonical.go composes rows.

const (
	packNil   = 0xc0
	packFalse = 0xc2
	packTrue  = 0xc3
)

// mapOf writes or reads a map, each value by the function given.
func mapOf[V any](c *canonical, name string, m *map[string]V, value func(*V)) {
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

// sortedNames are the keys of m, in the memory of names.
func sortedNames[V any](names []string, m map[string]V) []string {
	names = names[:0]
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// key writes or reads the name of a field, shorter than 32 bytes, and reports whether its
// value comes next: a sparse struct has none that is zero.
func (c *canonical) key(name string, zero bool) bool {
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

// fail ends the reading: nothing is left to read.
func (c *canonical) fail() {
	c.failed = true
	c.at = len(c.b)
}

// structState is what end needs to go on with the struct around one: how many fields it had, and
// where the head of the inner one stands.
type structState struct{ count, head int }

// fields begins a struct, which has n fields if it is not sparse.
func (c *canonical) fields(n int) structState {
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
		c.b = append(c.b, 0xde, 0, 0) // end says how many there are
	}
	return o
}

// end ends a struct.
func (c *canonical) end(o structState) {
	switch {
	case !c.sparse:
	case !c.reading:
		binary.BigEndian.PutUint16(c.b[o.head+1:], uint16(c.count))
	case c.count != 0:
		c.fail()
	}
	c.count = o.count
}

// present writes or reads whether a value follows, where there may be none.
func (c *canonical) present(there bool) bool {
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

// pairs writes or reads how many pairs a map has, if there is one.
func (c *canonical) pairs(n int, there bool) (int, bool) { return c.length(n, there, 0x80, 0xde) }

// list writes or reads how long a list is, if there is one.
func (c *canonical) list(n int, there bool) (int, bool) { return c.length(n, there, 0x90, 0xdc) }

// length writes or reads a length: in the low bits of the byte short, or behind the byte
// long or the one after it.
func (c *canonical) length(n int, there bool, short, long byte) (int, bool) {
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
	if n > len(c.b)-c.at { // each element takes a byte or more
		c.fail()
	}
	if c.failed {
		return 0, false
	}
	return n, true
}

// take returns the next n bytes, or nil if there are not so many.
func (c *canonical) take(n int) []byte {
	if n < 0 || n > len(c.b)-c.at {
		c.fail()
		return nil
	}
	c.at += n
	return c.b[c.at-n : c.at]
}

// readBigEndian reads a number of n bytes.
func (c *canonical) readBigEndian(n int) (v uint64) {
	for _, b := range c.take(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

func (c *canonical) number(name string, v *uint64) {
	if !c.key(name, *v == 0) {
		return
	}
	if c.reading {
		*v = c.readUnsigned()
	} else {
		c.unsigned(*v)
	}
}

func (c *canonical) readUnsigned() uint64 {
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

func (c *canonical) unsigned(v uint64) {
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

// integer writes or reads a number that has a sign.
func integer[T ~int | ~int32 | ~int64](c *canonical, name string, v *T) {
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

func (c *canonical) signed(v int64) {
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

func (c *canonical) flag(name string, v *bool) {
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

func (c *canonical) bytes(name string, v *[]byte) {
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

// lengthOfText writes a length behind the byte long, or one of the two after it.
func (c *canonical) lengthOfText(n int, long byte) []byte {
	switch {
	case n <= math.MaxUint8:
		return append(c.b, long, byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(c.b, long+1), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(c.b, long+2), uint32(n))
}

func (c *canonical) text(name string, v *string) {
	if c.key(name, *v == "") {
		c.rawText(v)
	}
}

func (c *canonical) rawText(v *string) {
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

// rawBytes reads the bytes of a text.
func (c *canonical) rawBytes() []byte {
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

func (c *canonical) textList(name string, v *[]string) {
	if c.key(name, *v == nil) {
		c.rawTextList(v)
	}
}

func (c *canonical) rawTextList(v *[]string) {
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

// skipStrings passes over n texts.
func (c *canonical) skipStrings(n int) {
	for ; n > 0 && !c.failed; n-- {
		c.rawBytes()
	}
}

func (c *canonical) textMap(name string, v *map[string]string) {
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

// internTable holds values that were read, each at a place that follows from its bytes. Those
// who read one share it: nobody may write to it.
type internTable[V any] struct{ slots []internSlot[V] }

type internSlot[V any] struct {
	raw   string
	value V
}

// get returns the value of raw, and makes it if it is not the last one at its place.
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

// slotOf spreads bytes over the places: multiplicative hashing of the last eight, in
// which names differ that are numbered, and of the length.
func slotOf(raw []byte) int {
	h := uint64(len(raw))
	for _, b := range raw[max(0, len(raw)-8):] {
		h = h<<8 ^ h>>56 ^ uint64(b)
	}
	return int(h * 0x9e3779b97f4a7c15 >> (64 - internBits))
}

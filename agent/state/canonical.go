package state

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
	"github.com/muster-sd/muster/kv/znode"
)

// Registrations, keys and their rows are most of a log and of a snapshot, and instances
// with their health most of what agents ask each other, so this file writes and reads
// them by hand: the very bytes that the library writes, each field by name in the order of
// the names. One method for each struct does both, so the two cannot differ. Any other
// type, and any other bytes, are left to the library, which takes some five times as long.

const (
	packNil   = 0xc0
	packFalse = 0xc2
	packTrue  = 0xc3
)

// canonical writes or reads structs. It is for one goroutine. What it writes is left
// alone, since others may read it.
type canonical struct {
	// b is what was written, or what is read, from at on.
	b       []byte
	at      int
	reading bool
	// odd says that the bytes are not those that this file writes.
	odd bool
	// sparse says that fields that are zero are left out. What is read then is new.
	sparse bool
	// count is how many fields of a sparse struct were written, or are left to read.
	count int

	keys []string // of a map, while it is written

	// Equal values are often read again, and then made once.
	texts    seen[string]
	lists    seen[[]string]
	textMaps seen[map[string]string]
}

// write appends the encoding of v to dst, and reports whether it knows the type.
func (c *canonical) write(dst []byte, v any) ([]byte, bool) {
	c.b, c.reading = dst, false
	known := c.any(v)
	dst, c.b = c.b, nil
	return dst, known
}

// read reads the encoding of v, and reports whether it could. If not, v is zero. A
// registration that is read again into the same v uses its memory again.
func (c *canonical) read(b []byte, v any) bool {
	c.b, c.at, c.reading, c.odd = b, 0, true, false
	known := c.any(v)
	whole := known && !c.odd && c.at == len(b)
	c.b = nil
	if known && !whole {
		c.reset(v)
	}
	return whole
}

// any is the list of the types that are written and read by hand.
func (c *canonical) any(v any) bool {
	switch v := v.(type) {
	case *health.Register:
		c.registration(v)
	case *kv.Set:
		c.set(v)
	case *kv.Entry:
		if v == nil || !c.reading && (v.Fence != 0 || v.Life != 0) { // an answer, or a field that is left out while it is zero
			return false
		}
		c.entry(v)
	case *catalog.Node:
		if v == nil { // an answer
			return false
		}
		c.node(v)
	case *catalog.Service:
		c.instance(v)
	case *health.Check:
		c.check(v)
	case *catalog.Mark:
		c.mark(&v.Name, &v.Index)
	case *health.Mark:
		c.mark(&v.Name, &v.Index)
	case *[]health.Entry:
		c.sparse = true
		c.entries(v)
		c.sparse = false
	case *znode.Write:
		c.sparse = true
		c.znodeWrite(v)
		c.sparse = false
	case *znode.Written:
		if v == nil {
			return false
		}
		c.sparse = true
		c.znodeWritten(v)
		c.sparse = false
	default:
		return c.etcdValue(v)
	}
	return true
}

// reset forgets what was read of v before it turned out to be odd.
func (c *canonical) reset(v any) {
	switch v := v.(type) {
	case *health.Register:
		*v = health.Register{}
	case *kv.Set:
		*v = kv.Set{}
	case *kv.Entry:
		*v = kv.Entry{}
	case *catalog.Node:
		*v = catalog.Node{}
	case *catalog.Service:
		*v = catalog.Service{}
	case *health.Check:
		*v = health.Check{}
	case *catalog.Mark:
		*v = catalog.Mark{}
	case *health.Mark:
		*v = health.Mark{}
	case *znode.Write:
		*v = znode.Write{}
	case *znode.Written:
		*v = znode.Written{}
	case *[]health.Entry:
		*v = nil
	}
}

func (c *canonical) registration(r *health.Register) {
	defer c.end(c.fields(2))
	c.key("Checks", false)
	if n, there := c.list(len(r.Checks), r.Checks != nil); c.reading {
		r.Checks = c.room(r.Checks, n, there)
	}
	for i := 0; i < len(r.Checks) && !c.odd; i++ {
		c.check(&r.Checks[i])
	}
	c.key("Registration", false)
	defer c.end(c.fields(3))
	c.key("Node", false)
	c.node(&r.Node)
	c.key("Service", false)
	if c.there(r.Service != nil) {
		if r.Service == nil {
			r.Service = new(catalog.Service)
		}
		c.instance(r.Service)
	} else if c.reading {
		r.Service = nil
	}
	c.flag("SkipNodeUpdate", &r.SkipNodeUpdate)
}

// room returns a list of n checks, each of which is about to be read.
func (c *canonical) room(checks []health.Check, n int, there bool) []health.Check {
	switch {
	case !there:
		return nil
	case n == 0:
		return []health.Check{}
	case n > maxKeptChecks:
		c.fail()
		return nil
	}
	return slices.Grow(checks[:0], n)[:n]
}

func (c *canonical) set(s *kv.Set) {
	defer c.end(c.fields(3))
	c.number("Flags", &s.Flags)
	c.text("Key", &s.Key)
	c.bytes("Value", &s.Value)
}

func (c *canonical) entry(e *kv.Entry) {
	defer c.end(c.fields(8))
	c.number("CreateIndex", &e.CreateIndex)
	c.number("Flags", &e.Flags)
	c.text("Key", &e.Key)
	c.number("LockIndex", &e.LockIndex)
	c.number("ModifyIndex", &e.ModifyIndex)
	c.text("Session", &e.Session)
	c.bytes("Value", &e.Value)
	c.number("Version", &e.Version)
}

func (c *canonical) mark(name *string, index *uint64) {
	defer c.end(c.fields(2))
	c.number("Index", index)
	c.text("Name", name)
}

func (c *canonical) node(n *catalog.Node) {
	defer c.end(c.fields(8))
	c.text("Address", &n.Address)
	c.number("CreateIndex", &n.CreateIndex)
	c.text("ID", &n.ID)
	c.locality("Locality", &n.Locality)
	c.textMap("Meta", &n.Meta)
	c.number("ModifyIndex", &n.ModifyIndex)
	c.text("Name", &n.Name)
	c.textMap("TaggedAddresses", &n.TaggedAddresses)
}

func (c *canonical) locality(name string, l **catalog.Locality) {
	if !c.key(name, *l == nil) {
		return
	}
	there := c.there(*l != nil)
	if c.reading {
		*l = nil
		if there {
			*l = new(catalog.Locality)
		}
	}
	if !there {
		return
	}
	defer c.end(c.fields(2))
	c.text("Region", &(*l).Region)
	c.text("Zone", &(*l).Zone)
}

func (c *canonical) instance(s *catalog.Service) {
	defer c.end(c.fields(17))
	c.text("Address", &s.Address)
	c.number("CreateIndex", &s.CreateIndex)
	c.flag("EnableTagOverride", &s.EnableTagOverride)
	c.text("ID", &s.ID)
	c.text("Kind", &s.Kind)
	c.locality("Locality", &s.Locality)
	c.textMap("Meta", &s.Meta)
	c.number("ModifyIndex", &s.ModifyIndex)
	c.text("Name", &s.Name)
	c.flag("Native", &s.Native)
	c.text("Node", &s.Node)
	integer(c, "Port", &s.Port)
	c.bytes("Proxy", &s.Proxy)
	c.text("SocketPath", &s.SocketPath)
	mapOf(c, "TaggedAddresses", &s.TaggedAddresses, c.address)
	c.textList("Tags", &s.Tags)
	if c.key("Weights", s.Weights == catalog.Weights{}) {
		c.weights(&s.Weights)
	}
}

func (c *canonical) weights(w *catalog.Weights) {
	defer c.end(c.fields(2))
	integer(c, "Passing", &w.Passing)
	integer(c, "Warning", &w.Warning)
}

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
	for ; n > 0 && !c.odd; n-- {
		var key string
		var v V
		c.rawText(&key)
		value(&v)
		(*m)[key] = v
	}
}

func (c *canonical) address(a *catalog.ServiceAddress) {
	defer c.end(c.fields(2))
	c.text("Address", &a.Address)
	integer(c, "Port", &a.Port)
}

func (c *canonical) check(k *health.Check) {
	defer c.end(c.fields(16))
	c.number("CreateIndex", &k.CreateIndex)
	if c.key("Definition", false) {
		c.definition(&k.Definition)
	}
	integer(c, "ExposedPort", &k.ExposedPort)
	c.text("ID", &k.ID)
	c.text("Interval", &k.Interval)
	c.number("ModifyIndex", &k.ModifyIndex)
	c.text("Name", &k.Name)
	c.text("Node", &k.Node)
	c.text("Notes", &k.Notes)
	c.text("Output", &k.Output)
	c.text("ServiceID", &k.ServiceID)
	c.text("ServiceName", &k.ServiceName)
	c.textList("ServiceTags", &k.ServiceTags)
	c.text("Status", (*string)(&k.Status))
	c.text("Timeout", &k.Timeout)
	c.text("Type", &k.Type)
}

func (c *canonical) definition(d *health.Definition) {
	defer c.end(c.fields(26))
	c.text("AliasNode", &d.AliasNode)
	c.text("AliasService", &d.AliasService)
	c.text("Body", &d.Body)
	integer(c, "DeregisterCriticalServiceAfter", &d.DeregisterCriticalServiceAfter)
	c.flag("DisableRedirects", &d.DisableRedirects)
	c.text("DockerContainerID", &d.DockerContainerID)
	c.text("GRPC", &d.GRPC)
	c.flag("GRPCUseTLS", &d.GRPCUseTLS)
	c.text("H2PING", &d.H2PING)
	c.flag("H2PingUseTLS", &d.H2PingUseTLS)
	c.text("HTTP", &d.HTTP)
	mapOf(c, "Header", &d.Header, c.rawTextList)
	integer(c, "Interval", &d.Interval)
	c.text("Method", &d.Method)
	c.text("OSService", &d.OSService)
	integer(c, "OutputMaxSize", &d.OutputMaxSize)
	c.textList("ScriptArgs", &d.ScriptArgs)
	c.text("SessionName", &d.SessionName)
	c.text("Shell", &d.Shell)
	c.text("TCP", &d.TCP)
	c.flag("TCPUseTLS", &d.TCPUseTLS)
	c.text("TLSServerName", &d.TLSServerName)
	c.flag("TLSSkipVerify", &d.TLSSkipVerify)
	integer(c, "TTL", &d.TTL)
	integer(c, "Timeout", &d.Timeout)
	c.text("UDP", &d.UDP)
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
	c.odd = true
	c.at = len(c.b)
}

// outer is what end needs to go on with the struct around one: how many fields it had, and
// where the head of the inner one stands.
type outer struct{ count, head int }

// fields begins a struct, which has n fields if it is not sparse.
func (c *canonical) fields(n int) outer {
	o := outer{c.count, len(c.b)}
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
func (c *canonical) end(o outer) {
	switch {
	case !c.sparse:
	case !c.reading:
		binary.BigEndian.PutUint16(c.b[o.head+1:], uint16(c.count))
	case c.count != 0:
		c.fail()
	}
	c.count = o.count
}

// there writes or reads whether a value follows, where there may be none.
func (c *canonical) there(there bool) bool {
	switch {
	case c.reading:
		if c.at < len(c.b) && c.b[c.at] == packNil {
			c.at++
			return false
		}
		return !c.odd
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
	if !c.there(there) {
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
		n = int(c.big(2))
	case head[0] == long+1:
		n = int(c.big(4))
	default:
		c.fail()
	}
	if n > len(c.b)-c.at { // each element takes a byte or more
		c.fail()
	}
	if c.odd {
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

// big reads a number of n bytes.
func (c *canonical) big(n int) (v uint64) {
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
		return c.big(1 << (head[0] - 0xcc))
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
		*v = T(int8(c.big(1)))
	case head[0] == 0xd1:
		*v = T(int16(c.big(2)))
	case head[0] == 0xd2:
		*v = T(int32(c.big(4)))
	case head[0] == 0xd3:
		*v = T(int64(c.big(8)))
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
	if head == nil || head[0] != packTrue && head[0] != packFalse {
		c.fail()
		return
	}
	*v = head[0] == packTrue
}

func (c *canonical) bytes(name string, v *[]byte) {
	if !c.key(name, *v == nil) {
		return
	}
	there := c.there(*v != nil)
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
	raw := c.take(int(c.big(1 << (head[0] - 0xc4))))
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
		return c.take(int(c.big(1 << (head[0] - 0xd9))))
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
	c.pass(n)
	if !there || c.odd {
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

// pass passes over n texts.
func (c *canonical) pass(n int) {
	for ; n > 0 && !c.odd; n-- {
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
	c.pass(2 * n)
	if !there || c.odd {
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

// seen holds values that were read, each at a place that follows from its bytes. Those
// who read one share it: nobody may write to it.
type seen[V any] struct{ places []seenValue[V] }

type seenValue[V any] struct {
	raw   string
	value V
}

// get returns the value of raw, and makes it if it is not the last one at its place.
func (s *seen[V]) get(raw []byte, read func(string) V) V {
	if len(raw) > maxSeenBytes {
		return read(string(raw))
	}
	if s.places == nil {
		s.places = make([]seenValue[V], 1<<seenBits)
	}
	at := &s.places[placeOf(raw)]
	if at.raw != string(raw) {
		at.raw = string(raw)
		at.value = read(at.raw)
	}
	return at.value
}

// placeOf spreads bytes over the places: multiplicative hashing of the last eight, in
// which names differ that are numbered, and of the length.
func placeOf(raw []byte) int {
	h := uint64(len(raw))
	for _, b := range raw[max(0, len(raw)-8):] {
		h = h<<8 ^ h>>56 ^ uint64(b)
	}
	return int(h * 0x9e3779b97f4a7c15 >> (64 - seenBits))
}

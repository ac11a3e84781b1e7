package canonical

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// entries encodes or decodes the result of a service's health query. The encoding is a released RPC
// format, and must not change. It differs from the msgpack library's in two ways, which make it
// less than half as long:
//
//   - Fields with a zero value are omitted. An empty list or map is still written, because it must
//     stay distinct from nil.
//   - A node or check that is the same pointer as in the previous entry is written as a reference:
//     its position in that entry. The decoded entries then share the same rows.
func (c *Codec) entries(v *[]health.Entry) {
	n, there := c.list(len(*v), *v != nil)
	if c.reading {
		*v = nil
		if there {
			*v = make([]health.Entry, 0, min(n, maxFirstRows))
		}
	}
	var before health.Entry
	for i := 0; i < n && !c.failed; i++ {
		if c.reading {
			*v = append(*v, health.Entry{})
		}
		c.healthEntry(&(*v)[i], &before)
		before = (*v)[i]
	}
}

// AppendListHeader appends the header of a list with n elements to dst, or a nil if there is false.
func (c *Codec) AppendListHeader(dst []byte, n int, there bool) []byte {
	c.b, c.reading = dst, false
	c.list(n, there)
	dst, c.b = c.b, nil
	return dst
}

// AppendEntry appends the encoding that entries[i] has within the list entries to dst.
func (c *Codec) AppendEntry(dst []byte, entries []health.Entry, i int) []byte {
	var before health.Entry
	if i > 0 {
		before = entries[i-1]
	}
	c.b, c.reading, c.sparse = dst, false, true
	c.healthEntry(&entries[i], &before)
	dst, c.b, c.sparse = c.b, nil, false
	return dst
}

func (c *Codec) healthEntry(e, before *health.Entry) {
	defer c.end(c.fields(9))
	if c.key("Checks", e.Checks == nil) {
		if n, there := c.list(len(e.Checks), e.Checks != nil); c.reading && there {
			e.Checks = make([]*health.Check, n)
		}
		for i := range e.Checks {
			if rowFollows(c, &e.Checks[i], before.Checks, i) {
				c.check(e.Checks[i])
			}
		}
	}
	c.flag("FailOpen", &e.FailOpen)
	integer(c, "Group", &e.Group)
	integer(c, "GroupShare", &e.GroupShare)
	if c.key("Labels", e.Labels == nil) && rowFollows(c, &e.Labels, nil, 0) {
		c.labels(e.Labels)
	}
	integer(c, "MaxOverloadPercent", &e.MaxOverloadPercent)
	if c.key("Node", e.Node == nil) && rowFollows(c, &e.Node, []*catalog.Node{before.Node}, 0) {
		c.node(e.Node)
	}
	c.flag("Reweighted", &e.Reweighted)
	if c.key("Service", e.Service == nil) && rowFollows(c, &e.Service, nil, 0) {
		c.instance(e.Service)
	}
}

func (c *Codec) labels(l *health.WeightLabels) {
	defer c.end(c.fields(2))
	c.text("Meta", &l.Meta)
	c.text("Tag", &l.Tag)
}

// rowFollows encodes or decodes the start of a row, which is either a reference to one of the
// previous entry's rows in before, a nil, or the row itself. It returns true in the last case, and
// the caller must then encode or decode the row's fields.
func rowFollows[T any](c *Codec, row **T, before []*T, i int) bool {
	if !c.reading {
		if *row != nil && i < len(before) && *row == before[i] {
			c.unsigned(uint64(i))
			return false
		}
		return c.present(*row != nil)
	}
	if c.at < len(c.b) && IsReference(c.b[c.at]) {
		if at := c.readUnsigned(); at < uint64(len(before)) && before[at] != nil {
			*row = before[at]
		} else {
			c.fail()
		}
		return false
	}
	if !c.present(true) {
		return false
	}
	*row = new(T)
	return true
}

// IsReference reports whether b is the first byte of a non-negative msgpack integer, which is how a
// reference to a row of the previous entry is encoded.
func IsReference(b byte) bool { return b < 0x80 || (b >= 0xcc && b <= 0xcf) }

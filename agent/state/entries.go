package state

import (
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// Entries of a service are written by hand, with two differences to what the library would
// write, which make them less than half as long:
//
//   - A field that is zero is left out. A list or map that is there and empty is written:
//     it is not the same as none.
//   - A node or check that is the very one of the entry before is written as its place
//     there. Who reads gets rows that share as much.

func (c *canonical) entries(v *[]health.Entry) {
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

func (c *canonical) healthEntry(e, before *health.Entry) {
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

func (c *canonical) labels(l *health.WeightLabels) {
	defer c.end(c.fields(2))
	c.text("Meta", &l.Meta)
	c.text("Tag", &l.Tag)
}

// rowFollows writes or reads what stands for a row: its place among those before, or nil, or
// the row, which then follows.
func rowFollows[T any](c *canonical, row **T, before []*T, i int) bool {
	if !c.reading {
		if *row != nil && i < len(before) && *row == before[i] {
			c.unsigned(uint64(i))
			return false
		}
		return c.present(*row != nil)
	}
	if c.at < len(c.b) && isReference(c.b[c.at]) {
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

// isReference reports whether a number that is not negative begins with b.
func isReference(b byte) bool { return b < 0x80 || (b >= 0xcc && b <= 0xcf) }

// readEntries reads the entries of a service. Those of other versions may have their
// fields in another order, or fields that this one does not know: the library reads them.
func readEntries(b []byte) ([]health.Entry, error) {
	d := replayers.Get().(*decoder)
	defer replayers.Put(d)
	var entries []health.Entry
	if d.byHand.read(b, &entries) {
		return entries, nil
	}
	var others []struct {
		Node    codec.Raw
		Service *catalog.Service
		Checks  []codec.Raw
		Labels  *health.WeightLabels

		Reweighted, FailOpen                  bool
		MaxOverloadPercent, Group, GroupShare int
	}
	if err := d.decode(b, &others); err != nil || others == nil {
		return nil, err
	}
	entries = make([]health.Entry, len(others))
	var before health.Entry
	for i, other := range others {
		e := &entries[i]
		e.Service, e.Reweighted, e.FailOpen, e.Labels = other.Service, other.Reweighted, other.FailOpen, other.Labels
		e.MaxOverloadPercent, e.Group, e.GroupShare = other.MaxOverloadPercent, other.Group, other.GroupShare
		if err := readRow(d, other.Node, &e.Node, []*catalog.Node{before.Node}); err != nil {
			return nil, err
		}
		if other.Checks != nil {
			e.Checks = make([]*health.Check, len(other.Checks))
		}
		for k, raw := range other.Checks {
			if err := readRow(d, raw, &e.Checks[k], before.Checks); err != nil {
				return nil, err
			}
		}
		before = *e
	}
	return entries, nil
}

// readRow reads a row, or its place among those before.
func readRow[T any](d *decoder, raw codec.Raw, row **T, before []*T) error {
	if len(raw) == 0 {
		return nil // the field was left out
	}
	if !isReference(raw[0]) {
		return d.decode(raw, row)
	}
	var at uint64
	if err := d.decode(raw, &at); err != nil {
		return err
	}
	if at >= uint64(len(before)) || before[at] == nil {
		return fmt.Errorf("invalid reference to row %d of the previous entry", at)
	}
	*row = before[at]
	return nil
}

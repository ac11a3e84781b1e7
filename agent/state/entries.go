package state

import (
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/muster-sd/muster/agent/state/internal/canonical"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
)

// readEntries decodes the result of a service's health query. It falls back to the msgpack library
// for responses from other releases, which may have their fields in another order, or have fields
// that this release does not know.
func readEntries(b []byte) ([]health.Entry, error) {
	d := replayers.Get().(*decoder)
	defer replayers.Put(d)
	var entries []health.Entry
	if d.byHand.Read(b, &entries) {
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

// readRow decodes raw into row. raw is either the row itself, or the position of a row in before,
// which holds the rows of the previous entry.
func readRow[T any](d *decoder, raw codec.Raw, row **T, before []*T) error {
	if len(raw) == 0 {
		return nil // the field was left out
	}
	if !canonical.IsReference(raw[0]) {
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

package health

import (
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
)

// CheckCAS returns an error if drains include a drain of the target whose index is not cas, or if
// they include none although cas is not zero. A target without a node stands for its instance on
// every node.
func (t DrainTarget) CheckCAS(cas uint64, drains []DrainStatus) error {
	found := false
	for _, s := range drains {
		if !t.includes(s.Drain.Target) {
			continue
		}
		found = true
		switch {
		case cas == 0:
			return drainMismatch("%s is already drained", t)
		case cas != s.Drain.Index:
			return drainMismatch("the drain of %s has changed since it was read", t)
		}
	}
	if !found && cas != 0 {
		return drainMismatch("the drain of %s has ended since it was read", t)
	}
	return nil
}

// includes reports whether t, which may lack its node, names the target of a stored drain.
func (t DrainTarget) includes(stored DrainTarget) bool {
	sameNode := t.Node == "" || catalog.SameName(t.Node, stored.Node)
	return sameNode && t.ServiceID == stored.ServiceID && catalog.SameName(t.Service, stored.Service)
}

func drainMismatch(format string, t DrainTarget) error {
	return &mvcc.Error{Code: mvcc.Mismatch, Text: "Nothing was changed: " + fmt.Sprintf(format, t) +
		". Review the drains with GET /v1/drains, and use the drain's ModifyIndex as cas, or 0 if there is no drain"}
}

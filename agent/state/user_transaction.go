package state

import (
	"cmp"
	"fmt"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// transact executes every operation, even after a failure, so that the outcome lists all
// errors. It returns an error only if the results exceed the budget.
func (tx *Txn) transact(t *health.Transaction, budget *repeatBudget) (*health.Outcome, error) {
	out := &health.Outcome{}
	for i := range t.Ops {
		shown, err := tx.operate(&t.Ops[i])
		if err != nil {
			out.Errors = append(out.Errors, health.TxnError{Op: i, Text: err.Error()})
			continue
		}
		if !budget.addResults(shown) {
			return nil, repeatError(mvcc.TooLarge, "operations", i+1)
		}
		out.Results = append(out.Results, shown...)
	}
	if len(out.Errors) > 0 {
		out.Results = nil
	}
	return out, nil
}

func (tx *Txn) applyTransaction(t *health.Transaction) Result {
	if u := t.Unchanged; u != nil && tx.version >= TokenRecordsVersion && max(tx.base.KV.Index(u.Prefix, nil), tx.base.restored) > u.Since {
		return Result{Txn: &health.Outcome{Errors: []health.TxnError{{Text: fmt.Sprintf("the prefix %.256q has changed since index %d", u.Prefix, u.Since)}}}}
	}
	out, _ := tx.transact(t, nil) // admitTransaction has already checked the budget
	return Result{OK: len(out.Errors) == 0, Txn: out}
}

// readTransaction executes a read-only transaction.
func (v *View) readTransaction(t *health.Transaction, _ *mvcc.Watch) reply[*health.Outcome] {
	if !t.ReadOnly() {
		return reply[*health.Outcome]{err: &mvcc.Error{Code: mvcc.Internal, Text: "a transaction that writes cannot be executed as a query"}}
	}
	out, err := v.begin(nil, v.Index, v.At).transact(t, newRepeatBudget(countReads(t)))
	return singleOrError(out, v.Index, err)
}

func validateTransaction(t *health.Transaction) error {
	for _, o := range t.Ops {
		if o.KV != nil {
			foldUUID(&o.KV.Session)
		}
	}
	if errs := t.Normalize(); len(errs) > 0 {
		return opErrors(errs)
	}
	return nil
}

// operate executes one operation of a transaction, and returns the rows for the client's response.
func (tx *Txn) operate(o *health.TxnOp) ([]health.TxnResult, error) {
	switch {
	case o.KV != nil:
		entries, err := tx.operateKey(o.KV)
		if err != nil {
			return nil, err
		}
		shown := make([]health.TxnResult, len(entries))
		for i, e := range entries {
			shown[i].KV = e
		}
		return shown, nil
	case o.Node != nil:
		n, err := tx.operateNode(o.Node)
		return optionalResult(n != nil, health.TxnResult{Node: n}), err
	case o.Service != nil:
		s, err := tx.operateService(o.Service)
		return optionalResult(s != nil, health.TxnResult{Service: s}), err
	case o.Check != nil:
		c, err := tx.operateCheck(o.Check)
		return optionalResult(c != nil, health.TxnResult{Check: c}), err
	}
	return nil, nil
}

func optionalResult(there bool, r health.TxnResult) []health.TxnResult {
	if !there {
		return nil
	}
	return []health.TxnResult{r}
}

// casMatches reports whether a compare-and-swap may proceed. If the row exists, which the parameter
// "there" says, its ModifyIndex must equal wanted. Otherwise wanted must be zero.
func casMatches(there bool, modified, wanted uint64) bool {
	if !there {
		return wanted == 0
	}
	return modified == wanted
}

func (tx *Txn) operateNode(o *catalog.NodeOp) (*catalog.Node, error) {
	n := tx.targetNode(o)
	name := cmp.Or(o.Node.Name, o.Node.ID)
	switch o.Verb {
	case catalog.VerbGet:
		if n == nil {
			return nil, fmt.Errorf("node %q doesn't exist", name)
		}
		return n, nil
	case catalog.VerbCAS:
		if !casMatches(n != nil, modifiedNode(n), o.Node.ModifyIndex) {
			return nil, fmt.Errorf("failed to set node %q, index is stale", name)
		}
	case catalog.VerbDeleteCAS:
		if n != nil && n.ModifyIndex != o.Node.ModifyIndex {
			return nil, fmt.Errorf("failed to delete node %q, index is stale", name)
		}
	}
	if !o.Verb.Writes() {
		if n != nil {
			return nil, tx.removeNode(n.Name)
		}
		return nil, nil
	}
	if err := tx.registerNode(&health.Register{Node: o.Node}); err != nil {
		return nil, err
	}
	return tx.Catalog().Node(o.Node.Name), nil
}

// targetNode returns the existing node that an operation refers to, or nil. It looks the node up by
// ID if the operation has one, and otherwise by name. A write with an unknown ID also uses the
// name, because the node may not have had an ID before.
func (tx *Txn) targetNode(o *catalog.NodeOp) *catalog.Node {
	if o.Node.ID == "" {
		return tx.Catalog().Node(o.Node.Name)
	}
	n := tx.Catalog().NodeByID(o.Node.ID)
	if n == nil && o.Verb.Writes() {
		n = tx.Catalog().Node(o.Node.Name)
	}
	return n
}

func modifiedNode(n *catalog.Node) uint64 {
	if n == nil {
		return 0
	}
	return n.ModifyIndex
}

func (tx *Txn) operateService(o *catalog.ServiceOp) (*catalog.Service, error) {
	s := o.Service
	old := tx.Catalog().Service(s.Node, s.ID)
	switch o.Verb {
	case catalog.VerbGet:
		if old == nil {
			return nil, fmt.Errorf("service %q on node %q doesn't exist", s.ID, s.Node)
		}
		return old, nil
	case catalog.VerbCAS:
		if !casMatches(old != nil, modifiedService(old), s.ModifyIndex) {
			return nil, fmt.Errorf("failed to set service %q on node %q, index is stale", s.ID, s.Node)
		}
	case catalog.VerbDeleteCAS:
		if old != nil && old.ModifyIndex != s.ModifyIndex {
			return nil, fmt.Errorf("failed to delete service %q on node %q, index is stale", s.ID, s.Node)
		}
	}
	if !o.Verb.Writes() {
		tx.deregisterInstance(s.Node, s.ID)
		return nil, nil
	}
	n := tx.Catalog().Node(s.Node)
	if n == nil {
		return nil, errNoNode
	}
	if err := tx.guardShared(n.Name); err != nil {
		return nil, err
	}
	s.Node = n.Name
	tx.Catalog().SetService(s)
	return tx.Catalog().Service(s.Node, s.ID), nil
}

func modifiedService(s *catalog.Service) uint64 {
	if s == nil {
		return 0
	}
	return s.ModifyIndex
}

func (tx *Txn) operateCheck(o *health.CheckOp) (*health.Check, error) {
	c := o.Check
	old := tx.Health().Check(c.Node, c.ID)
	switch o.Verb {
	case catalog.VerbGet:
		if old == nil {
			return nil, fmt.Errorf("check %q on node %q doesn't exist", c.ID, c.Node)
		}
		return old, nil
	case catalog.VerbCAS:
		if !casMatches(old != nil, modifiedCheck(old), c.ModifyIndex) {
			return nil, fmt.Errorf("failed to set check %q on node %q, index is stale", c.ID, c.Node)
		}
	case catalog.VerbDeleteCAS:
		if old != nil && old.ModifyIndex != c.ModifyIndex {
			return nil, fmt.Errorf("failed to delete check %q on node %q, index is stale", c.ID, c.Node)
		}
	}
	if !o.Verb.Writes() {
		tx.checkGone(c.Node, c.ID)
		return nil, nil
	}
	n := tx.Catalog().Node(c.Node)
	if n == nil {
		return nil, errNoNode
	}
	if err := tx.guardShared(n.Name); err != nil {
		return nil, err
	}
	c.Node = n.Name
	if err := tx.registerCheck(c); err != nil {
		return nil, err
	}
	return tx.Health().Check(c.Node, c.ID), nil
}

func modifiedCheck(c *health.Check) uint64 {
	if c == nil {
		return 0
	}
	return c.ModifyIndex
}

// errNoNode is the error for writing an instance or a check to a node that does not exist. Clients
// depend on the message.
var errNoNode = &mvcc.Error{Code: mvcc.Invalid, Text: "Missing node registration"}

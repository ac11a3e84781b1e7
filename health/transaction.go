package health

import (
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// Transaction is the command that executes operations on keys, nodes, instances and checks in
// order. Either all of them take effect or none. A read-only transaction can also be sent as a
// query, whose result is an *[Outcome].
//
// It is declared here because this is the lowest package in the import graph that knows all four
// types.
type Transaction struct {
	Ops []TxnOp `codec:"Ops"`
	// Unchanged is a condition of a write. It may be nil, and is ignored before log protocol 14.
	Unchanged *UnchangedPrefix `codec:"Unchanged,omitempty"`
}

// UnchangedPrefix requires that the index of a prefix of keys is at most Since.
type UnchangedPrefix struct {
	Prefix string `codec:"Prefix"`
	Since  uint64 `codec:"Since"`
}

// TxnOp is one operation. At most one field is set. An operation without fields does
// nothing.
type TxnOp struct {
	KV      *kv.TxnOp          `codec:"KV"`
	Node    *catalog.NodeOp    `codec:"Node"`
	Service *catalog.ServiceOp `codec:"Service"`
	Check   *CheckOp           `codec:"Check"`
}

// CheckOp is a transaction's operation on a check. Unless it deletes the check, the check's node
// must exist, and so must its instance if it has one.
type CheckOp struct {
	Verb  catalog.Verb `codec:"Verb"`
	Check Check        `codec:"Check"`
}

// Outcome is the result of a transaction: either results or errors.
type Outcome struct {
	// Results are in the order of the operations. Deletions and checks for absence
	// have no result. A read of a tree has one result for each key.
	Results []TxnResult `codec:"Results"`
	// Errors are the errors of all failed operations, in order. If there is an error,
	// nothing was changed.
	Errors []TxnError `codec:"Errors"`
}

// TxnResult is a row that an operation returned. One field is set. Rows are shared
// and must not be modified.
type TxnResult struct {
	KV      *kv.Entry        `codec:"KV"`
	Node    *catalog.Node    `codec:"Node"`
	Service *catalog.Service `codec:"Service"`
	Check   *Check           `codec:"Check"`
}

// TxnError is the error of an operation. Op is its index in the transaction,
// starting with zero.
type TxnError struct {
	Op   int    `codec:"Op"`
	Text string `codec:"Text"`
}

// Normalize fills in the defaults of the operations and returns the errors of
// invalid ones. A transaction with errors must not be executed.
func (t *Transaction) Normalize() []TxnError {
	var errs []TxnError
	for i := range t.Ops {
		if err := t.Ops[i].normalize(); err != nil {
			errs = append(errs, TxnError{Op: i, Text: err.Error()})
		}
	}
	return errs
}

// ReadOnly reports whether no operation changes data.
func (t *Transaction) ReadOnly() bool {
	for i := range t.Ops {
		if !t.Ops[i].reads() {
			return false
		}
	}
	return true
}

func (o *TxnOp) normalize() error {
	switch {
	case o.KV != nil:
		return o.KV.Validate()
	case o.Node != nil:
		return o.Node.Normalize()
	case o.Service != nil:
		return o.Service.Normalize()
	case o.Check != nil:
		return o.Check.normalize()
	}
	return nil
}

func (o *TxnOp) reads() bool {
	switch {
	case o.KV != nil:
		return o.KV.Reads()
	case o.Node != nil:
		return o.Node.Verb == catalog.VerbGet
	case o.Service != nil:
		return o.Service.Verb == catalog.VerbGet
	case o.Check != nil:
		return o.Check.Verb == catalog.VerbGet
	}
	return true
}

// normalize fills in the defaults of the operation and validates it. Unlike [Register.Normalize],
// it does not derive the check's Type from its definition.
func (o *CheckOp) normalize() error {
	if err := o.Verb.Check("Check"); err != nil {
		return err
	}
	c := &o.Check
	if c.Node == "" {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "Must provide node"}
	}
	if c.ID == "" {
		c.ID = c.Name
	}
	if c.ID == "" {
		return &mvcc.Error{Code: mvcc.Invalid, Text: "Must provide check ID"}
	}
	if c.Status == "" {
		c.Status = Critical
	}
	for _, name := range []struct{ what, text string }{
		{"node name", c.Node}, {"check ID", c.ID}, {"service ID", c.ServiceID},
	} {
		if err := catalog.CheckKey(name.what, name.text); err != nil {
			return err
		}
	}
	return nil
}

package enforce

import (
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv"
)

// transaction authorizes a read-only transaction. It returns the transaction without the operations
// that the caller may not read, and a filter for the result. Those operations must not be executed,
// because they would use the server's resources, and because their errors would reveal whether a
// row exists.
func (a *caller) transaction(v *state.View, t *health.Transaction) (*health.Transaction, filter) {
	var errs []health.TxnError
	allowed := &health.Transaction{Ops: make([]health.TxnOp, len(t.Ops))}
	dropped, trees := false, false
	for i, o := range t.Ops {
		if o.KV != nil && !returnsEntries(o.KV.Verb) {
			if err := a.Check(acl.Key, o.KV.Key, requiredAccess(o.KV.Verb)); err != nil {
				errs = append(errs, health.TxnError{Op: i, Text: err.Error()})
			}
		}
		if !a.canReadOperation(v, &o) {
			dropped = true // the operation stays empty, so the others keep their positions
			continue
		}
		allowed.Ops[i] = o
		trees = trees || (o.KV != nil && o.KV.Verb == kv.VerbGetTree)
	}
	if len(errs) > 0 {
		return &health.Transaction{}, func(any) (any, bool) { return &health.Outcome{Errors: errs}, false }
	}
	if !dropped && (a.seesKeys || !trees) {
		return t, nil
	}
	return allowed, func(value any) (any, bool) {
		found := value.(*health.Outcome)
		shown := *found
		shown.Results = keep(found.Results, func(r health.TxnResult) bool { return r.KV == nil || a.key(r.KV.Key) })
		return &shown, dropped || len(shown.Results) < len(found.Results)
	}
}

// returnsEntries reports whether a read-only verb returns entries with their values. The other
// read-only verbs only test a condition.
func returnsEntries(v kv.Verb) bool {
	return v == kv.VerbGet || v == kv.VerbGetOrEmpty || v == kv.VerbGetTree
}

// requiredAccess returns the access that an operation on a key needs.
func requiredAccess(v kv.Verb) acl.Access {
	switch v {
	case kv.VerbGet, kv.VerbGetOrEmpty, kv.VerbGetTree, kv.VerbCheckIndex, kv.VerbCheckSession, kv.VerbCheckFence:
		return acl.Read
	}
	return acl.Write
}

// canReadOperation reports whether the caller may read any part of an operation's result.
func (a *caller) canReadOperation(v *state.View, o *health.TxnOp) bool {
	switch {
	case o.KV != nil && o.KV.Verb == kv.VerbGetTree:
		return a.AllowsAnyBelow(acl.Key, o.KV.Key, acl.Read)
	case o.KV != nil:
		return !returnsEntries(o.KV.Verb) || a.key(o.KV.Key)
	case o.Node != nil:
		if o.Node.Node.ID != "" {
			n := v.Catalog.NodeByID(o.Node.Node.ID)
			return a.seesNodes || (n != nil && a.node(n.Name))
		}
		return a.node(o.Node.Node.Name)
	case o.Service != nil:
		s := v.Catalog.Instance(o.Service.Service.Node, o.Service.Service.ID)
		return a.seesServices || (s != nil && a.service(s.Name))
	case o.Check != nil:
		c := v.Health.Check(o.Check.Check.Node, o.Check.Check.ID)
		if c != nil && c.ServiceID != "" {
			return a.service(c.ServiceName)
		}
		return (a.seesNodes && a.seesServices) || (c != nil && a.node(c.Node))
	}
	return true
}

// deniedOperations has an error for each denied operation of a transaction. It is never empty.
type deniedOperations []health.TxnError

func (e deniedOperations) Error() string { return e[0].Text }

// operations authorizes a transaction that writes, and returns [deniedOperations] or nil. The
// result of such a transaction is not filtered, so a denied read is an error too.
func (a *writer) operations(t *health.Transaction) error {
	var errs deniedOperations
	for i := range t.Ops {
		if err := a.operation(&t.Ops[i]); err != nil {
			errs = append(errs, health.TxnError{Op: i, Text: err.Error()})
		}
	}
	if len(errs) == 0 {
		return nil
	}
	return errs
}

func (a *writer) operation(o *health.TxnOp) error {
	switch {
	case o.KV != nil:
		if o.KV.Verb == kv.VerbGetTree || o.KV.Verb == kv.VerbDeleteTree {
			return a.CheckBelow(acl.Key, o.KV.Key, requiredAccess(o.KV.Verb))
		}
		return a.Check(acl.Key, o.KV.Key, requiredAccess(o.KV.Verb))
	case o.Node != nil:
		return a.nodeOperation(o.Node)
	case o.Service != nil:
		return a.serviceOperation(o.Service)
	case o.Check != nil:
		return a.checkOperation(o.Check)
	}
	return nil
}

func (a *writer) serviceOperation(o *catalog.ServiceOp) error {
	s := &o.Service
	if o.Verb.Writes() {
		return a.setService(s.Node, s)
	}
	want := acl.Write
	if o.Verb == catalog.VerbGet {
		want = acl.Read
	}
	if old := a.view.Catalog.Instance(s.Node, s.ID); old != nil {
		return a.CheckStored(acl.Service, old.Name, want)
	}
	return a.Check(acl.Service, s.Name, want)
}

func (a *writer) checkOperation(o *health.CheckOp) error {
	c := &o.Check
	if o.Verb.Writes() {
		return a.setCheck(c.Node, c)
	}
	old := a.view.Health.Check(c.Node, c.ID)
	switch {
	case old == nil && o.Verb != catalog.VerbGet:
		return nil // nothing is deleted
	case o.Verb != catalog.VerbGet:
		return a.checkOwner(c.Node, old.ServiceID)
	case old != nil && old.ServiceID != "":
		return a.CheckStored(acl.Service, old.ServiceName, acl.Read)
	}
	return a.Check(acl.Node, c.Node, acl.Read)
}

func (a *writer) nodeOperation(o *catalog.NodeOp) error {
	name, want := o.Node.Name, acl.Write
	if o.Verb == catalog.VerbGet {
		want = acl.Read
	}
	// If the operation has both a node ID and a node name, the ID takes precedence. Check the
	// permission for the node that has this ID first.
	if n := a.view.Catalog.NodeByID(o.Node.ID); n != nil {
		if err := a.CheckStored(acl.Node, n.Name, want); err != nil || !o.Verb.Writes() {
			return err
		}
	}
	return a.Check(acl.Node, name, want)
}

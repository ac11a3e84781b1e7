// Package migration defines the replicated state of a migration from Consul. That state records
// whether Consul or Muster owns each object. The package also defines the commands that import
// objects and transfer their ownership. It performs no I/O.
package migration

import (
	"cmp"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Phase is the stage that a migration has reached.
type Phase string

// The phases, in order.
const (
	None     Phase = "none"
	Copying  Phase = "copying"
	Finished Phase = "finished"
)

// Status is the row that describes a migration. Rows that a table returns must not be modified.
type Status struct {
	Phase Phase `codec:"Phase"`
	// Epoch is a counter that increases before and at each change of ownership. Commands that carry
	// a different epoch are rejected, so a run cannot import data that it read before the change.
	Epoch uint64 `codec:"Epoch"`
	// Floor is the value to which the Raft index was raised when the migration began. The cluster
	// has reported no lower index since then.
	Floor      uint64   `codec:"Floor"`
	Source     Source   `codec:"Source"`
	HandedOver []Prefix `codec:"HandedOver"`
	// LastPass is the time, in Unix milliseconds, at which "muster migrate" last finished a round
	// of comparing and copying (a pass) that was recorded in the Raft log. Passes without changes
	// are reported through [Heartbeat] instead.
	LastPass int64 `codec:"LastPass"`
}

// Source identifies a Consul cluster by its server IDs and the highest index read from it.
type Source struct {
	Servers []string `codec:"Servers"`
	Index   uint64   `codec:"Index"`
}

// Prefix is a key prefix that Muster owns. Index is Consul's KV index at the handover.
type Prefix struct {
	Name  string `codec:"Name"`
	Index uint64 `codec:"Index"`
}

// Covering returns the prefix through which Muster owns key, or nil if Consul still owns it. If
// several prefixes contain key, it returns the one that was handed over first.
func (s *Status) Covering(key string) *Prefix {
	if i := slices.IndexFunc(s.HandedOver, func(p Prefix) bool { return strings.HasPrefix(key, p.Name) }); i >= 0 {
		return &s.HandedOver[i]
	}
	return nil
}

// Prefixes returns the sorted names of the handed-over prefixes.
func (s *Status) Prefixes() []string {
	names := []string{}
	for _, p := range s.HandedOver {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return names
}

// Kind is the type of an imported object.
type Kind string

// These are the kinds of objects whose ownership is recorded one by one, in [Object] rows. Keys are
// owned by prefix instead, and copied nodes have [Mirror] in their metadata.
const (
	Policy      Kind = "policy"
	Role        Kind = "role"
	Token       Kind = "token"
	AuthMethod  Kind = "auth-method"
	BindingRule Kind = "binding-rule"
	Query       Kind = "query"
)

// Mirror is the node metadata key that labels a node as a copy. Its value, FromConsul or
// FromMuster, names the cluster that has the original. Mirror is also the ID of the check that
// replaces serfHealth on the copy.
const (
	Mirror     = "muster-mirror"
	FromConsul = "consul"
	FromMuster = "muster"
)

// Object is the row that marks an object as imported.
type Object struct {
	Kind Kind   `codec:"Kind"`
	ID   string `codec:"ID"`
}

func (o Object) key() string { return string(o.Kind) + "/" + o.ID }

// Table is the immutable state of a migration. It has no rows until a migration has begun.
type Table struct {
	status   mvcc.Map[*Status]
	imported mvcc.Map[*Object]
}

const statusKey = "status"

// NewTable returns an empty table.
func NewTable() *Table { return &Table{mvcc.New[*Status](), mvcc.New[*Object]()} }

// Rows yields every row until yield returns false.
func (t *Table) Rows(yield func(row any) bool) bool {
	return mvcc.Each(t.status, yield) && mvcc.Each(t.imported, yield)
}

// InUse reports whether a migration was ever started.
func (t *Table) InUse() bool { return t.status.Len() > 0 }

// Status returns the status of the migration.
func (t *Table) Status() Status {
	if s, ok := t.status.Get(statusKey, nil); ok {
		return *s
	}
	return Status{Phase: None}
}

// IsImported reports whether Consul owns an object.
func (t *Table) IsImported(kind Kind, id string) bool {
	_, ok := t.imported.Get(Object{kind, id}.key(), nil)
	return ok
}

// Imported lists the objects that Consul owns.
func (t *Table) Imported() []Object {
	var all []Object
	for _, o := range t.imported.Prefix("", nil) {
		all = append(all, *o)
	}
	return all
}

// Txn builds the next [Table].
type Txn struct {
	status   *mvcc.Txn[*Status]
	imported *mvcc.Txn[*Object]
}

// Txn starts a transaction that records its changes in j.
func (t *Table) Txn(j *mvcc.Journal) *Txn { return &Txn{t.status.Txn(j), t.imported.Txn(j)} }

// Commit returns the next version of the table.
func (x *Txn) Commit() *Table { return &Table{x.status.Commit(), x.imported.Commit()} }

// Notify does nothing, because the table has no watchers.
func (x *Txn) Notify() {}

// SetStatus stores the status. If the phase is Finished, it also deletes all [Object] rows, because
// Consul no longer owns any object.
func (x *Txn) SetStatus(s Status) {
	x.status.Set(statusKey, &s)
	if s.Phase == Finished {
		for _, p := range x.imported.Prefix("") {
			x.imported.Delete(p.Key)
		}
	}
}

// RecordOwnership records the ACL objects and prepared queries that c writes as owned by Consul, and removes
// that record for the objects that c deletes.
func (x *Txn) RecordOwnership(c *Import) {
	unmark := func(kind Kind, ids []string) {
		for _, id := range ids {
			x.Load(&Object{kind, id}, nil)
		}
	}
	unmark(Policy, c.ACL.DeletePolicies)
	unmark(Role, c.ACL.DeleteRoles)
	unmark(Token, c.ACL.DeleteTokens)
	unmark(AuthMethod, c.ACL.DeleteMethods)
	unmark(BindingRule, c.ACL.DeleteRules)
	unmark(Query, c.DeleteQueries)
	for _, p := range c.ACL.Policies {
		x.Load(nil, &Object{Policy, p.ID})
	}
	for _, r := range c.ACL.Roles {
		x.Load(nil, &Object{Role, r.ID})
	}
	for _, t := range c.ACL.Tokens {
		x.Load(nil, &Object{Token, t.Accessor})
	}
	for _, m := range c.ACL.Methods {
		x.Load(nil, &Object{AuthMethod, m.Name})
	}
	for _, r := range c.ACL.Rules {
		x.Load(nil, &Object{BindingRule, r.ID})
	}
	for _, q := range c.Queries {
		x.Load(nil, &Object{Query, q.ID})
	}
}

// Load stores the row after. If after is nil, it deletes the row before instead. It returns false
// if the row belongs to another table.
func (x *Txn) Load(before, after any) bool {
	switch r := cmp.Or(after, before).(type) {
	case *Status:
		mvcc.Load(x.status, statusKey, r, after != nil)
	case *Object:
		mvcc.Load(x.imported, r.key(), r, after != nil)
	default:
		return false
	}
	return true
}

// Package migration defines the replicated state of a migration from Consul: which side owns each
// object, and the commands that import objects and transfer their ownership. It performs no I/O.
package migration

import (
	"cmp"
	"slices"
	"strings"

	"github.com/muster-sd/muster/kv/mvcc"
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
	// Epoch increases around each change of ownership. Commands that name another epoch are rejected.
	Epoch uint64 `codec:"Epoch"`
	// Floor is the lowest index that the cluster has reported since the migration began.
	Floor      uint64   `codec:"Floor"`
	Source     Source   `codec:"Source"`
	HandedOver []Prefix `codec:"HandedOver"`
	// LastPass is the time of the last logged pass in Unix milliseconds; see also [Heartbeat].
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

// Covering returns the earliest handed-over prefix that contains key, or nil.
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

// The kinds of objects that are marked individually. Keys are owned by prefix, and nodes carry
// [Mirror] in their metadata.
const (
	Policy      Kind = "policy"
	Role        Kind = "role"
	Token       Kind = "token"
	AuthMethod  Kind = "auth-method"
	BindingRule Kind = "binding-rule"
	Query       Kind = "query"
)

// Mirror is the node metadata key that marks a copy, and the ID of the check that replaces
// serfHealth on it. The metadata value names the side that has the original.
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

// Table is the immutable state of a migration. It has no rows before the first pass.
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

// SetStatus stores the status. Finishing removes all marks.
func (x *Txn) SetStatus(s Status) {
	x.status.Set(statusKey, &s)
	if s.Phase == Finished {
		for _, p := range x.imported.Prefix("") {
			x.imported.Delete(p.Key)
		}
	}
}

// Mark marks the objects that c writes and unmarks those that it deletes.
func (x *Txn) Mark(c *Import) {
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

// Load inserts after or, if after is nil, deletes before. It returns false for rows of other tables.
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

package etcd

import "slices"

// Write is the command that executes an operation. It returns a [Result].
type Write struct {
	Op Op `codec:"Op"`
	// Quota is the size limit of the store in bytes, which the leader copies from its
	// configuration.
	Quota int64 `codec:"Quota"`
}

// Read is the query that executes a read-only operation. It returns a [Result].
type Read struct {
	Op Op `codec:"Op"`
}

// Op is an operation on keys. Exactly one field is set.
type Op struct {
	Range  *Range       `codec:"Range,omitempty"`
	Put    *Put         `codec:"Put,omitempty"`
	Delete *Delete      `codec:"Delete,omitempty"`
	Txn    *Transaction `codec:"Txn,omitempty"`
}

// Range reads keys. A zero limit, revision or bound has no effect.
type Range struct {
	Span      Span  `codec:"Span"`
	Limit     int64 `codec:"Limit,omitempty"`
	Revision  int64 `codec:"Revision,omitempty"`
	Order     Order `codec:"Order,omitempty"`
	SortBy    Field `codec:"SortBy,omitempty"`
	KeysOnly  bool  `codec:"KeysOnly,omitempty"`
	CountOnly bool  `codec:"CountOnly,omitempty"`
	MinMod    int64 `codec:"MinMod,omitempty"`
	MaxMod    int64 `codec:"MaxMod,omitempty"`
	MinCreate int64 `codec:"MinCreate,omitempty"`
	MaxCreate int64 `codec:"MaxCreate,omitempty"`
}

// Order is a sort order, with the values of the etcd API.
type Order int32

// Sort orders.
const (
	Unordered Order = iota
	Ascending
	Descending
)

// Field names a field of a [Version], with the values of etcd's sort targets.
type Field int32

// Fields to sort by or compare.
const (
	FieldKey Field = iota
	FieldVersion
	FieldCreate
	FieldMod
	FieldValue
	FieldLease
)

// Put writes a key.
type Put struct {
	Key   string `codec:"Key"`
	Value []byte `codec:"Value"`
	Lease int64  `codec:"Lease,omitempty"`
	// Previous requests the replaced version in the result.
	Previous bool `codec:"Previous,omitempty"`
	// KeepValue and KeepLease keep the existing key's value and lease, instead of setting Value and
	// Lease.
	KeepValue bool `codec:"KeepValue,omitempty"`
	KeepLease bool `codec:"KeepLease,omitempty"`
}

// Delete deletes keys.
type Delete struct {
	Span Span `codec:"Span"`
	// Previous requests the deleted versions in the result.
	Previous bool `codec:"Previous,omitempty"`
}

// Transaction executes Then if all comparisons hold, and Else otherwise.
type Transaction struct {
	If   []Compare `codec:"If"`
	Then []Op      `codec:"Then"`
	Else []Op      `codec:"Else"`
}

// Compare tests a field of every key in a span against Value or Number.
type Compare struct {
	Span     Span     `codec:"Span"`
	Field    Field    `codec:"Field"`
	Relation Relation `codec:"Relation,omitempty"`
	Number   int64    `codec:"Number,omitempty"`
	Value    []byte   `codec:"Value"`
}

// Relation is a comparison operator, with the values of the etcd API.
type Relation int32

// Comparison operators.
const (
	Equal Relation = iota
	Greater
	Less
	NotEqual
)

// Result is the result of an operation or command.
type Result struct {
	// Revision is the store's revision after the operation.
	Revision int64 `codec:"Revision"`
	// Versions holds the keys of a range, or the previous versions of a put or deletion.
	Versions []*Version `codec:"Versions"`
	// Count is the number of keys in a range before limits and filters, or of deleted keys.
	Count int64 `codec:"Count,omitempty"`
	// More reports that the limit of a range omitted keys.
	More bool `codec:"More,omitempty"`
	// Succeeded reports whether a transaction ran its Then branch. Results holds one result for
	// each operation of the branch that ran.
	Succeeded bool     `codec:"Succeeded,omitempty"`
	Results   []Result `codec:"Results"`
}

// Branch returns Then if succeeded is true, and Else otherwise.
func (t *Transaction) Branch(succeeded bool) []Op {
	if succeeded {
		return t.Then
	}
	return t.Else
}

// Writes reports whether any branch of o has a put or a deletion.
func (o Op) Writes() bool {
	return o.Put != nil || o.Delete != nil ||
		(o.Txn != nil && (slices.ContainsFunc(o.Txn.Then, Op.Writes) || slices.ContainsFunc(o.Txn.Else, Op.Writes)))
}

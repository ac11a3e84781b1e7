package kv

import (
	"fmt"

	"github.com/muster-sd/muster/internal/mvcc"
)

// Verb is the type of a KV operation in a transaction.
type Verb string

// Verbs of KV operations. Their values are stored in the Raft log.
const (
	VerbSet            Verb = "set"
	VerbCAS            Verb = "cas"
	VerbLock           Verb = "lock"
	VerbUnlock         Verb = "unlock"
	VerbGet            Verb = "get"
	VerbGetOrEmpty     Verb = "get-or-empty"
	VerbGetTree        Verb = "get-tree"
	VerbCheckIndex     Verb = "check-index"
	VerbCheckSession   Verb = "check-session"
	VerbCheckNotExists Verb = "check-not-exists"
	VerbCheckFence     Verb = "check-fence" // requires a lock with the fencing token Index
	VerbDelete         Verb = "delete"
	VerbDeleteTree     Verb = "delete-tree"
	VerbDeleteCAS      Verb = "delete-cas"
)

// TxnOp is one KV operation of a transaction (Consul API documentation, page "Transactions"). It
// applies to Key or, for get-tree and delete-tree, to all keys that begin with Key. Fields that the
// verb does not use are ignored.
type TxnOp struct {
	Verb    Verb   `codec:"Verb"`
	Key     string `codec:"Key"`
	Value   []byte `codec:"Value"`
	Flags   uint64 `codec:"Flags"`
	Index   uint64 `codec:"Index"`
	Session string `codec:"Session"`
}

// Validate returns an error if the verb is unknown, or if it needs a key and Key is empty.
func (o *TxnOp) Validate() error {
	switch o.Verb {
	case VerbGetTree, VerbDeleteTree:
		return nil
	case VerbSet, VerbCAS, VerbLock, VerbUnlock, VerbGet, VerbGetOrEmpty, VerbCheckIndex, VerbCheckSession,
		VerbCheckNotExists, VerbCheckFence, VerbDelete, VerbDeleteCAS:
	default:
		return fmt.Errorf("unknown KV operation: %s", o.Verb)
	}
	if o.Key == "" {
		return fmt.Errorf("Must provide key")
	}
	return nil
}

// Validate returns an error if the operation is invalid or read-only, or if the TTL is not allowed.
func (c *Write) Validate() error {
	if c.Op.Reads() {
		return fmt.Errorf("operation %s is read-only", c.Op.Verb)
	}
	if c.TTL != 0 && c.Op.Verb != VerbSet && c.Op.Verb != VerbCAS {
		return fmt.Errorf("operation %s does not support a TTL; use set or cas", c.Op.Verb)
	}
	if c.TTL != 0 && (c.TTL < MinTTL || c.TTL > MaxTTL) {
		return fmt.Errorf("invalid key TTL %v: it must be between %v and %v", c.TTL, MinTTL, MaxTTL)
	}
	return c.Op.Validate()
}

// Reads reports whether the operation is read-only.
func (o *TxnOp) Reads() bool {
	switch o.Verb {
	case VerbGet, VerbGetOrEmpty, VerbGetTree, VerbCheckIndex, VerbCheckSession, VerbCheckNotExists, VerbCheckFence:
		return true
	}
	return false
}

// Do executes one operation of a transaction, and returns the entries for the client's response.
// The entries include their values only for the get verbs. If Do returns an error, the caller must
// discard the whole transaction.
func (x *Txn) Do(o *TxnOp) ([]*Entry, error) {
	switch o.Verb {
	case VerbSet:
		x.Set(&Set{Key: o.Key, Value: o.Value, Flags: o.Flags})
		return x.withoutValue(o.Key), nil
	case VerbCAS:
		if !x.CAS(&CAS{Key: o.Key, Value: o.Value, Flags: o.Flags, Index: o.Index}) {
			return nil, fmt.Errorf("failed to set key %q, index is stale", o.Key)
		}
		return x.withoutValue(o.Key), nil
	case VerbLock:
		if err := x.lock(o); err != nil {
			return nil, err
		}
		return x.withoutValue(o.Key), nil
	case VerbUnlock:
		if err := x.unlock(o); err != nil {
			return nil, err
		}
		return x.withoutValue(o.Key), nil
	case VerbDelete:
		x.Delete(&Delete{Key: o.Key})
		return nil, nil
	case VerbDeleteTree:
		x.DeleteTree(&DeleteTree{Prefix: o.Key})
		return nil, nil
	case VerbDeleteCAS:
		if !x.DeleteCAS(&DeleteCAS{Key: o.Key, Index: o.Index}) {
			return nil, fmt.Errorf("failed to delete key %q, index is stale", o.Key)
		}
		return nil, nil
	}
	return x.read(o)
}

// read executes a read-only operation.
func (x *Txn) read(o *TxnOp) ([]*Entry, error) {
	if o.Verb == VerbGetTree {
		return mvcc.RowsOf(x.entries.Prefix(o.Key)), nil
	}
	e, ok := x.entries.Get(o.Key)
	switch o.Verb {
	case VerbGet:
		if !ok {
			return nil, fmt.Errorf("key %q doesn't exist", o.Key)
		}
		return []*Entry{e}, nil
	case VerbGetOrEmpty:
		if !ok {
			e = &Entry{Key: o.Key}
		}
		return []*Entry{e}, nil
	case VerbCheckNotExists:
		if ok {
			return nil, fmt.Errorf("key %q exists", o.Key)
		}
		return nil, nil
	case VerbCheckIndex:
		if !ok {
			return nil, fmt.Errorf("failed to check index, key %q doesn't exist", o.Key)
		}
		if e.ModifyIndex != o.Index {
			return nil, fmt.Errorf("failed index check for key %q, current modify index %d != %d", o.Key, e.ModifyIndex, o.Index)
		}
		return x.withoutValue(o.Key), nil
	case VerbCheckFence:
		if err := x.checkFence(o.Key, o.Index); err != nil {
			return nil, err
		}
		return x.withoutValue(o.Key), nil
	case VerbCheckSession:
		if !ok {
			return nil, fmt.Errorf("failed to check session, key %q doesn't exist", o.Key)
		}
		if e.Session != o.Session {
			return nil, fmt.Errorf("failed session check for key %q, current session %q != %q", o.Key, e.Session, o.Session)
		}
		return x.withoutValue(o.Key), nil
	}
	return nil, o.Validate()
}

// withoutValue returns a list with one copy of the entry for key, with the value removed. The entry
// must exist.
func (x *Txn) withoutValue(key string) []*Entry {
	e, _ := x.entries.Get(key)
	bare := *e
	bare.Value = nil
	return []*Entry{&bare}
}

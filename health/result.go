package health

import (
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/session"
)

// Result is the result of a command. New commands return their data in Payload instead
// of adding a field.
type Result struct {
	// OK reports whether the command's precondition, such as a check-and-set index, held. It is
	// true for a command without a precondition.
	OK bool `codec:"OK"`
	// Err is the reason why the command was rejected, or nil. A rejected command changes nothing.
	Err *mvcc.Error `codec:"Err"`
	// Txn is the outcome of a transaction, and nil for other commands.
	Txn *Outcome `codec:"Txn"`
	// ACL is the ACL object that the command wrote, or nil. It is returned even if the write
	// revoked the caller's permission to read it.
	ACL *acl.Row `codec:"ACL,omitempty"`
	// Session is the session that was renewed, nil for other commands.
	Session *session.Session `codec:"Session,omitempty"`
	// Fence is the fencing token of the lock that the command acquired, or zero.
	Fence uint64 `codec:"Fence,omitempty"`
	// Index is the Raft index of the command's log entry. It is zero if the command was
	// not logged, or if the leader runs a release without this field.
	Index uint64 `codec:"Index,omitempty"`
	// Payload is the encoded typed result, if any; state.Payload decodes it. It is a
	// string so that Result stays comparable.
	Payload string `codec:"Payload,omitempty"`
}

// Refused reports whether the command was rejected, and so changed nothing.
func (r *Result) Refused() bool { return r.Err != nil || (r.Txn != nil && len(r.Txn.Errors) > 0) }

// Split returns a copy of the result, and r.Err as an error value that is nil if r.Err is nil.
func (r *Result) Split() (Result, error) {
	if r.Err != nil {
		return *r, r.Err
	}
	return *r, nil
}

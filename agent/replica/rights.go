package replica

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/kv/mvcc"
)

// Rights enforces ACLs. It is consulted for every read, including cache hits and wake-ups of
// blocking queries, and for every command of a client before it enters the log.
type Rights interface {
	// Read authorizes a query against the view that will evaluate it. An error denies the query.
	//
	// If the function cut is not nil, the caller must apply it to the result. cut returns the
	// result without the parts that token may not read, and reports whether it removed any. It must
	// not modify its argument, which is shared.
	Read(v *state.View, token string, q any) (cut func(value any) (shown any, removed bool), err error)
	// Write authorizes a command. It returns nil if the command may enter the log, and otherwise
	// the result for the client.
	Write(v *state.View, token string, cmd any) *state.Result
	// Login verifies a login and returns the command that replaces it in the log.
	Login(ctx context.Context, v *state.View, login *acl.Login) (*acl.SetToken, error)
	// Follow watches the permissions with which token runs q. The channel is closed soon after they
	// differ from the permissions in v, and may be nil. The caller must call end to stop watching.
	Follow(v *state.View, token string, q any) (changed <-chan struct{}, end func())
}

// filter removes the parts of a result that a caller may not read.
type filter = func(value any) (shown any, removed bool)

// authorizer is an optional extension of [Rights]. Its AuthorizeShared can narrow a query, so that
// the denied parts are never evaluated. It also returns a visibility string, which is equal for
// callers that get the same filtered result.
type authorizer interface {
	AuthorizeShared(v *state.View, token string, q any) (allowed any, f filter, visibility string, err error)
	// MayWait reports whether AuthorizeShared may block, because another datacenter must resolve
	// the token.
	MayWait(v *state.View, token string, q any) bool
}

// authorize returns the query to evaluate for a caller, and the filter for its result, which may be nil. Every
// read passes through it before it is evaluated.
func (s *Store) authorize(v *state.View, token string, q any) (_ any, _ *aclFilter, err error) {
	var f filter
	var visibility string
	if a, ok := s.Rights.(authorizer); ok {
		q, f, visibility, err = a.AuthorizeShared(v, token, q)
	} else {
		f, err = s.Rights.Read(v, token, q)
	}
	if f == nil || err != nil {
		return q, nil, err
	}
	return q, &aclFilter{f, q, visibility}, nil
}

// pastConcealer is an optional extension of [Rights] that removes from an earlier view the values
// that were gone before the caller could read them.
type pastConcealer interface {
	ConcealPast(then *state.View, token string) (*state.View, error)
}

// resultFilter is an optional extension of [Rights] that removes what a caller may not read from the result of a command.
type resultFilter interface {
	FilterResult(v *state.View, token string, cmd any, result state.Result) state.Result
}

func (s *Store) filterResult(r request, result state.Result) state.Result {
	if f, ok := s.Rights.(resultFilter); ok {
		return f.FilterResult(s.Machine.View(), r.token, r.cmd, result)
	}
	return result
}

// Reset lets an operator with access to the leader's disk repeat the ACL bootstrap.
type Reset interface {
	// Index returns the reset index that the operator supplied, or zero.
	Index() (uint64, error)
	// Used discards the reset index after a successful bootstrap.
	Used()
}

// allowAll allows every request. It is used when ACLs are disabled.
type allowAll struct{}

func (allowAll) Read(*state.View, string, any) (func(any) (any, bool), error) { return nil, nil }
func (allowAll) Write(*state.View, string, any) *state.Result                 { return nil }
func (allowAll) Login(context.Context, *state.View, *acl.Login) (*acl.SetToken, error) {
	return nil, &mvcc.Error{Code: mvcc.Denied, Text: "ACL support disabled"}
}
func (allowAll) Follow(*state.View, string, any) (<-chan struct{}, func()) { return nil, func() {} }

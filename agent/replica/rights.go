package replica

import (
	"context"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Rights is the simple form of an [Enforcer] that a test can pass to package agenttest. Other
// programs implement it, so it cannot gain methods.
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

// Enforcer enforces ACLs. It is consulted for every read, including cache hits and wake-ups of
// blocking queries, and for every command of a client before it enters the log.
type Enforcer interface {
	Rights
	// AuthorizeShared is like Read, but can narrow the query, so that the denied parts are never
	// evaluated. Callers that get the same visibility, unless it is empty, get the same filtered
	// result.
	AuthorizeShared(v *state.View, token string, q any) (allowed any, f filter, visibility string, err error)
	// MayWait reports whether AuthorizeShared may block, because another datacenter must resolve
	// the token.
	MayWait(v *state.View, token string, q any) bool
	// ConcealHistory removes from an earlier view the values that were gone before the caller could
	// read them.
	ConcealHistory(then *state.View, token string) (*state.View, error)
	// Denial returns the result of a command that a follower must not forward, or nil. If tokenOnly is
	// set, it requires only a valid token.
	Denial(v *state.View, token string, cmd any, tokenOnly bool) *state.Result
	// FilterResult removes what a caller may not read from the result of a command.
	FilterResult(v *state.View, token string, cmd any, result state.Result) state.Result
}

// Basic is an [Enforcer] that makes only the decisions of its Rights.
type Basic struct{ Rights }

// AuthorizeShared authorizes q with [Rights.Read].
func (e Basic) AuthorizeShared(v *state.View, token string, q any) (any, filter, string, error) {
	f, err := e.Read(v, token, q)
	return q, f, "", err
}

// MayWait returns false.
func (Basic) MayWait(*state.View, string, any) bool { return false }

// ConcealHistory conceals nothing.
func (Basic) ConcealHistory(then *state.View, _ string) (*state.View, error) { return then, nil }

// Denial leaves all decisions to the leader.
func (Basic) Denial(*state.View, string, any, bool) *state.Result { return nil }

// FilterResult removes nothing.
func (Basic) FilterResult(_ *state.View, _ string, _ any, r state.Result) state.Result { return r }

// authorize returns the query to evaluate for a caller, and the filter for its result, which may be
// nil. Every read passes through it before it is evaluated.
func (s *Store) authorize(v *state.View, token string, q any) (any, *aclFilter, error) {
	q, f, visibility, err := s.Enforcer.AuthorizeShared(v, token, q)
	if f == nil || err != nil {
		return q, nil, err
	}
	return q, &aclFilter{f, q, visibility}, nil
}

func (s *Store) filterResult(r request, result state.Result) state.Result {
	return s.Enforcer.FilterResult(s.Machine.View(), r.token, r.cmd, result)
}

// Reset lets an operator with access to the leader's disk repeat the ACL bootstrap.
type Reset interface {
	// Index returns the reset index that the operator supplied, or zero.
	Index() (uint64, error)
	// Used discards the reset index after a successful bootstrap.
	Used()
}

// withoutACLs is the Enforcer of a server whose ACLs are disabled.
var withoutACLs Enforcer = Basic{allowAll{}}

// allowAll allows every request.
type allowAll struct{}

func (allowAll) Read(*state.View, string, any) (func(any) (any, bool), error) { return nil, nil }
func (allowAll) Write(*state.View, string, any) *state.Result                 { return nil }
func (allowAll) Login(context.Context, *state.View, *acl.Login) (*acl.SetToken, error) {
	return nil, &mvcc.Error{Code: mvcc.Denied, Text: "ACL support disabled"}
}
func (allowAll) Follow(*state.View, string, any) (<-chan struct{}, func()) { return nil, func() {} }

package enforce

import (
	"cmp"
	"context"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/mvcc"
)

// recheckInterval is how often the tokens of blocking queries are validated, so that a
// revocation takes effect within a second.
const recheckInterval = 500 * time.Millisecond

// closedChannel is the channel that Follow returns for an invalid token.
var closedChannel = func() chan struct{} {
	ch := make(chan struct{})
	close(ch)
	return ch
}()

// Follow lets a blocking query notice that its permissions have changed. The channel changed is
// closed soon after the permissions that apply to q differ from those in v. The caller must call
// end when it stops waiting. All queries with the same token share one channel.
func (r *Enforcer) Follow(v *state.View, token string, q any) (changed <-chan struct{}, end func()) {
	if e, ok := q.(*prepared.Execute); ok {
		token = cmp.Or(storedQueryToken(v, e), token)
	}
	a, err := r.caller(v, token)
	if err != nil {
		return closedChannel, func() {}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	a.blockingQueries++
	if a.blockingQueries == 1 {
		a.changed = make(chan struct{})
		r.waiting[a] = true
	}
	return a.changed, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		a.blockingQueries--
		if a.blockingQueries == 0 {
			delete(r.waiting, a)
		}
	}
}

// Run wakes blocking queries whose permissions have changed, until ctx is done.
func (r *Enforcer) Run(ctx context.Context, newest func() *state.View) error {
	for range loop.Ticks(ctx, recheckInterval) {
		r.recheck(newest())
	}
	return nil
}

// recheck wakes the blocking queries whose permissions are different in v.
func (r *Enforcer) recheck(v *state.View) {
	now := r.Clock.Now().UnixNano()
	r.mu.Lock()
	defer r.mu.Unlock()
	for a := range r.waiting {
		if !r.stillValid(a, v, now) {
			a.revoked = true
			delete(r.waiting, a)
			close(a.changed)
		}
	}
}

// Authorizer resolves a token to its permissions in v.
func (r *Enforcer) Authorizer(v *state.View, token string) (*acl.Authorizer, error) {
	a, err := r.caller(v, token)
	if err != nil {
		return nil, err
	}
	return a.Authorizer, nil
}

// Accessor returns the accessor ID of a token, or "" if the token is not valid.
func (r *Enforcer) Accessor(v *state.View, token string) string {
	if caller, err := r.Authorizer(v, token); err == nil {
		return caller.Accessor
	}
	return ""
}

// granted returns a filter that fills in the result of an [acl.GrantsQuery].
func (r *Enforcer) granted(v *state.View, a *caller, q *acl.GrantsQuery) (filter, error) {
	of := a.Authorizer
	if q.Accessor != "" && q.Accessor != a.Accessor {
		if err := a.Check(acl.ACL, "", acl.Read); err != nil {
			return nil, err
		}
		var err error
		if of, err = v.ACL.AuthorizerOf(q.Accessor, r.Clock.Now().UnixNano(), r.Scope); err != nil {
			return nil, &mvcc.Error{Code: mvcc.Unknown, Text: err.Error()}
		}
	}
	return func(any) (any, bool) {
		granted := of.Granted()
		if token, _ := v.ACL.Token(&acl.TokenQuery{Accessor: of.Accessor}, nil); token != nil {
			granted.Since = v.WithIndex(state.QueryResult{Changed: token.CreateIndex}).Index
		}
		return granted, false
	}, nil
}

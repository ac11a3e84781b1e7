package enforce

import (
	"cmp"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/internal/limit/cache"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Primary gives a server in a secondary datacenter access to tokens that its own state lacks.
type Primary interface {
	// Resolves reports whether a token must be resolved by the primary datacenter, instead of in
	// the local ACL table t.
	Resolves(t *acl.Table, token string) bool
	// Resolve asks the primary datacenter for the permissions of a token, and may block for a few
	// seconds. It returns the same pointer for as long as the permissions are unchanged.
	Resolve(token string) (*acl.Authorizer, error)
	// Cached returns the last result of Resolve if it still applies, or nil. It never blocks.
	Cached(token string) *acl.Authorizer
	// CatchUp returns the newest view. If that view lacks the token, CatchUp first waits briefly
	// for ACL replication to deliver it.
	CatchUp(token string) *state.View
}

// callerInSecondary is [Enforcer.caller] in a secondary datacenter.
func (r *Enforcer) callerInSecondary(v *state.View, token string) (*caller, error) {
	if !r.Primary.Resolves(v.ACL, token) {
		if a, err := r.storedCaller(v, token); err == nil {
			return a, nil
		}
		// Never switch to an older view. While a server starts, its replicated state can be older
		// than the view v from its disk, and may still contain a deleted token.
		if latest := r.Primary.CatchUp(token); latest.Index >= v.Index {
			v = latest
		}
		if !r.Primary.Resolves(v.ACL, token) {
			return r.storedCaller(v, token)
		}
	}
	found, err := r.Primary.Resolve(token)
	if err != nil {
		return nil, err
	}
	key := callerKey(token)
	r.mu.Lock()
	defer r.mu.Unlock()
	a, ok := cache.Get(r.callers, key)
	if !ok || a.Authorizer != found || a.revoked {
		a = newCaller(found, token)
		cache.Put(r.callers, key, a, found.Size())
	}
	return a, nil
}

// stillValid reports whether the permissions of a caller with blocking queries are unchanged. r.mu
// must be held.
func (r *Enforcer) stillValid(a *caller, v *state.View, now int64) bool {
	token := string(a.secret)
	if r.Primary != nil && r.Primary.Resolves(v.ACL, token) {
		return r.Primary.Cached(token) == a.Authorizer
	}
	return a.valid(v, now)
}

// ZnodesNow is like [Enforcer.Znodes], but returns an error with code [mvcc.NotReady] instead of
// waiting for the primary datacenter.
func (r *Enforcer) ZnodesNow(v *state.View, token string) (Znodes, error) {
	if r.Primary != nil && r.Primary.Resolves(v.ACL, token) {
		if a := r.Primary.Cached(token); a != nil {
			return Znodes{a, token}, nil
		}
		return Znodes{}, &mvcc.Error{Code: mvcc.NotReady, Text: "the token is not cached"}
	}
	a, err := r.storedCaller(v, token)
	if err != nil {
		return Znodes{}, err
	}
	return Znodes{a.Authorizer, token}, nil
}

// resolved returns a filter that fills in the result of an [acl.ResolveQuery].
func (r *Enforcer) resolved(v *state.View, a *caller, q *acl.ResolveQuery) (filter, error) {
	accessor, code := cmp.Or(q.Accessor, a.Accessor), mvcc.Denied
	if accessor != a.Accessor {
		if err := a.Check(acl.ACL, "", acl.Read); err != nil {
			return nil, err
		}
		code = mvcc.Unknown
	}
	if token, _ := v.ACL.Token(&acl.TokenQuery{Accessor: accessor}, nil); token != nil && token.Local {
		return nil, &mvcc.Error{Code: code, Text: "ACL not found"}
	}
	of, err := v.ACL.AuthorizerOf(accessor, r.Clock.Now().UnixNano(), acl.Scope{Datacenter: q.Datacenter})
	if err != nil {
		return nil, &mvcc.Error{Code: code, Text: err.Error()}
	}
	return func(value any) (any, bool) {
		resolved := *value.(*acl.Resolved)
		resolved.Granted = of.Granted()
		resolved.UnchangedSince = v.Earliest(func(then *state.View) bool { return then.ACL.Made(of) }).At
		return &resolved, false
	}, nil
}

// MayWait reports whether authorizing q may have to wait for the primary datacenter.
func (r *Enforcer) MayWait(v *state.View, token string, q any) bool {
	if r.Primary == nil {
		return false
	}
	if e, ok := q.(*prepared.Execute); ok {
		if own := storedQueryToken(v, e); own != "" && r.MayWait(v, own, nil) {
			return true
		}
	}
	if r.Primary.Resolves(v.ACL, token) {
		return true
	}
	_, err := r.storedCaller(v, token)
	return err != nil
}

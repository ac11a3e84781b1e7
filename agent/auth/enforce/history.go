package enforce

import (
	"maps"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv"
)

// missedChanges returns the keys that changed after the index since, at a time when the caller could
// not read them. It maps each key to the index of the last such change. The values that the key had
// before that index must not be shown to the caller.
//
// The result omits the keys that the caller cannot read now either. It is empty for a caller with
// acl:write, who could obtain any other token.
func (r *Enforcer) missedChanges(v *state.View, a *caller, since uint64) map[string]uint64 {
	if a.Decide(acl.ACL, "", acl.Write).Allowed {
		return nil
	}
	// unchanged reports whether the caller already had its present permissions in an earlier view.
	unchanged := func(then *state.View) bool { return then.ACL.Made(a.Authorizer) }
	remote := r.Primary != nil && r.Primary.Resolves(v.ACL, string(a.secret))
	if remote { // this datacenter's history lacks the token
		unchanged = func(then *state.View) bool { return then.At >= a.UnchangedSince }
	}
	var (
		missed  = map[string]uint64{}
		table   *acl.Table
		earlier *acl.Authorizer // the caller's permissions in table; nil if table lacks the token
	)
	for _, c := range v.Earliest(unchanged).KeyChanges(since) {
		if !a.key(c.Key) || unchanged(c.View) {
			continue
		}
		if !remote && table != c.View.ACL && (earlier == nil || !c.View.ACL.Made(earlier)) {
			table = c.View.ACL
			earlier, _ = table.Authorizer(a.secret, r.Clock.Now().UnixNano(), r.Scope)
		}
		if earlier == nil || !earlier.Decide(acl.Key, c.Key, acl.Read).Allowed {
			missed[c.Key] = c.View.Index
		}
	}
	return missed
}

// ConcealHistory returns a view from [state.View.AsOf] without the values that were deleted or
// overwritten before the token could read them.
func (r *Enforcer) ConcealHistory(then *state.View, token string) (*state.View, error) {
	a, err := r.caller(then, token)
	if err != nil {
		return nil, err
	}
	return then.Conceal(maps.Keys(r.missedChanges(then, a, then.Index)))
}

// keyHistory returns the filter for the history of a key. The filtered history begins with the value
// that the key had when the caller got access to it.
func (r *Enforcer) keyHistory(v *state.View, a *caller, key string) filter {
	authors := unless(a.seesAuthors(), hideKeyAuthors)
	missed := r.missedChanges(v, a, 0)[key]
	if missed == 0 {
		return authors
	}
	return func(value any) (any, bool) {
		if authors != nil {
			value, _ = authors(value)
		}
		all := value.(*kv.Told)
		shown := *all
		shown.Steps = keep(all.Steps, func(s kv.Step) bool {
			return s.Index > missed || (s.Index == missed && s.Op != kv.OpDelete && s.Op != kv.OpExpired)
		})
		if len(shown.Steps) == len(all.Steps) {
			return all, false
		}
		shown.Oldest = max(all.Oldest, missed)
		return &shown, true
	}
}

// checkReplay returns an error if a change stream would replay a change of a key that the caller
// could not read at the time. The error's code makes the stream start again from the current state.
func (r *Enforcer) checkReplay(v *state.View, a *caller, q *health.Changes) error {
	ofKeys := func(f health.Watched) bool { return f.Kind == health.WatchKey || f.Kind == health.WatchPrefix }
	if q.Since == 0 || !slices.ContainsFunc(q.Of, ofKeys) {
		return nil
	}
	for key := range r.missedChanges(v, a, q.Since) {
		for _, f := range q.Of {
			if (f.Kind == health.WatchKey && key == f.Name) || (f.Kind == health.WatchPrefix && strings.HasPrefix(key, f.Name)) {
				return &mvcc.Error{Code: mvcc.Compacted, Text: "a watched key changed before the token could read it"}
			}
		}
	}
	return nil
}

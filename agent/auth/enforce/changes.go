package enforce

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// changes authorizes a change stream by applying the rule of each query that the stream watches. A
// caller whose permissions have changed cannot resume a stream, because the state that it built
// from earlier events no longer matches what it may read.
func (a reader) changes(q *health.Changes) (*health.Changes, filter, error) {
	allowed := withInstances(a.caller, q)
	filters := make([]filter, len(q.Of))
	for i, f := range allowed.Of {
		watched := f.Query()
		rule := a.rights.rules.ofQuery(watched)
		if rule == nil {
			return nil, nil, noRule(f)
		}
		var err error
		_, filters[i], err = rule.read(a, watched) // no rule replaces a query that can be watched
		if err != nil {
			return nil, nil, err
		}
	}
	if _, before, _ := strings.Cut(q.Sight, "-"); q.Sight != "" && before != a.fingerprint() {
		return nil, nil, &mvcc.Error{Code: mvcc.Denied, Text: "the permissions of the token have changed"}
	}
	if err := a.rights.checkReplay(a.view, a.caller, q); err != nil {
		return nil, nil, err
	}
	return allowed, func(value any) (any, bool) {
		all := value.(*health.Changed)
		if all == nil {
			return all, false
		}
		shown := *all
		shown.Sight, shown.Steps = all.Sight+"-"+a.fingerprint(), make([]health.Step, 0, len(all.Steps))
		removed := false
		for _, s := range all.Steps {
			if f := filters[s.Of]; f != nil {
				before, hidBefore := s.Before.Filter(f)
				after, hidAfter := s.After.Filter(f)
				s.Before, s.After = before, after
				removed = removed || hidBefore || hidAfter
			}
			if allowed.Of[s.Of].Kind != q.Of[s.Of].Kind {
				s.Before, s.After = health.RowsOf(tagsOf(s.Before.Instances)), health.RowsOf(tagsOf(s.After.Instances))
				if q.Since != 0 && s.Before.Same(&s.After) {
					continue
				}
			}
			if q.Since == 0 || s.Before.Len()+s.After.Len() > 0 {
				shown.Steps = append(shown.Steps, s)
			}
		}
		return &shown, removed
	}, nil
}

// withInstances replaces a watch of the service list with a watch of all instances if the caller
// may not read every node. The service list cannot be filtered by node, because it does not say
// which nodes it was built from. The filter rebuilds the list from the readable instances.
func withInstances(a *caller, q *health.Changes) *health.Changes {
	services := func(f health.Watched) bool { return f.Kind == health.WatchServices }
	if a.seesNodes || !slices.ContainsFunc(q.Of, services) {
		return q
	}
	replaced := *q
	replaced.Of = slices.Clone(q.Of)
	for i, f := range q.Of {
		if services(f) {
			replaced.Of[i].Kind = health.WatchInstances
		}
	}
	return &replaced
}

// fingerprintOf returns a hash of a token's identity and permissions. The hash is the same on all
// servers.
func fingerprintOf(a *acl.Authorizer) string {
	g := a.Granted()
	g.ExpiresAt = 0
	text, _ := json.Marshal(g) // strings and numbers always encode
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

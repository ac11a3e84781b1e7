package enforce

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/prepared"
	"github.com/muster-sd/muster/kv"
)

// redacted returns a filter that hides the credentials in a *T or a []*T, or nil for a caller
// with acl:write. The hide function receives a shallow copy of each row.
func redacted[T any](a *caller, hide func(*T)) filter {
	if a.Decide(acl.ACL, "", acl.Write).Allowed {
		return nil
	}
	one := func(row *T) *T {
		if row == nil {
			return nil
		}
		shown := *row
		hide(&shown)
		return &shown
	}
	return func(value any) (any, bool) {
		rows, ok := value.([]*T)
		if !ok {
			return one(value.(*T)), false
		}
		out := make([]*T, len(rows))
		for i, row := range rows {
			out[i] = one(row)
		}
		return out, false
	}
}

func hideSecret(t *acl.Token) { t.Secret = acl.HiddenSecret }

func hideQueryToken(q *prepared.Query) {
	if q.Token != "" {
		q.Token = acl.HiddenSecret
	}
}

// hideCredentials hides the Kubernetes credential of an auth method. Field names in the
// configuration are case-insensitive.
func hideCredentials(m *acl.AuthMethod) {
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(m.Config), &fields) != nil {
		m.Config = "{}"
		return
	}
	found := false
	for name := range fields {
		if strings.EqualFold(name, "ServiceAccountJWT") {
			fields[name], found = json.RawMessage(`"`+acl.HiddenSecret+`"`), true
		}
	}
	if found {
		config, _ := json.Marshal(fields) // every value is valid JSON
		m.Config = string(config)
	}
}

// seesAuthors reports whether the caller may see which token made a change, in the form of that
// token's accessor ID. This requires acl:read.
func (a *caller) seesAuthors() bool { return a.Decide(acl.ACL, "", acl.Read).Allowed }

func hideKeyAuthors(value any) (any, bool) {
	shown := *value.(*kv.Told)
	shown.Steps = slices.Clone(shown.Steps)
	for i := range shown.Steps {
		shown.Steps[i].Origin.Accessor = ""
	}
	return &shown, false
}

// reasonsWithoutAuthors is like [caller.reasons], and also hides accessor IDs.
func (a *caller) reasonsWithoutAuthors(value any) (any, bool) {
	value, filtered := a.reasons(value)
	shown := value.(*state.Reasons)
	for _, list := range []*[]state.Reason{&shown.Instances, &shown.Gone} {
		*list = slices.Clone(*list)
		for i := range *list {
			r := &(*list)[i]
			r.Registered, r.Written = withoutAuthor(r.Registered), withoutAuthor(r.Written)
			r.Checks, r.Changes, r.Drains = slices.Clone(r.Checks), slices.Clone(r.Changes), slices.Clone(r.Drains)
			for j, d := range r.Drains {
				r.Drains[j] = drainWithoutAuthor(d)
			}
			for j, c := range r.Checks {
				r.Checks[j].StatusChanged, r.Checks[j].Written = withoutAuthor(c.StatusChanged), withoutAuthor(c.Written)
			}
			for j := range r.Changes {
				r.Changes[j].Step.Origin.Accessor = ""
			}
		}
	}
	return shown, filtered
}

// hideSameAddress removes the instances of other services that the caller may not read. It modifies reasons.
func (a *caller) hideSameAddress(reasons []state.Reason) {
	for i := range reasons {
		reasons[i].SameAddress = keep(reasons[i].SameAddress, func(s state.InstanceName) bool { return a.node(s.Node) && a.service(s.Service) })
	}
}

func withoutAuthor(s *state.Step) *state.Step {
	if s == nil {
		return nil
	}
	shown := *s
	shown.Origin.Accessor = ""
	return &shown
}

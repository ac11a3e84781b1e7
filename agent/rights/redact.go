package rights

import (
	"encoding/json"
	"strings"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/prepared"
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

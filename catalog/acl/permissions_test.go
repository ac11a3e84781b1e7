package acl_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// granted compiles the policy texts under the names p0, p1 and so on. open selects the default
// policy "allow".
func granted(tb testing.TB, open bool, policies ...string) *acl.Permissions {
	tb.Helper()
	grants := make([]acl.Grant, len(policies))
	for i, text := range policies {
		rules, err := acl.Parse(text)
		if err != nil {
			tb.Fatal(err)
		}
		grants[i] = acl.Grant{Policy: fmt.Sprintf("p%d", i), Rules: rules}
	}
	return acl.Compile(grants, open)
}

// allowed returns the levels of access that are allowed.
func allowed(decide func(acl.Access) acl.Decision) string {
	var out []string
	for _, a := range []acl.Access{acl.Read, acl.List, acl.Write} {
		if decide(a).Allowed {
			out = append(out, a.String())
		}
	}
	return strings.Join(out, " ")
}

func TestDecide(t *testing.T) {
	const everything = "read list write"
	for _, c := range []struct {
		name     string
		open     bool
		policies []string
		resource acl.Resource
		asked    string
		want     string
		by       string // policy and rule, empty if the default decides
	}{
		{"no rule", false, nil, acl.Key, "a", "", ""},
		{"no rule and an open default", true, nil, acl.Key, "a", everything, ""},
		{"tokens need a rule even then", true, nil, acl.ACL, "", "", ""},
		{"list includes read", false, []string{`key_prefix "a" { policy = "list" }`}, acl.Key, "ab", "read list", `p0: key_prefix "a" { policy = "list" }`},
		{"the exact name before prefixes", false, []string{`key_prefix "a" { policy = "deny" } key "a" { policy = "read" }`}, acl.Key, "a", "read", `p0: key "a" { policy = "read" }`},
		{"the exact name is about nothing else", false, []string{`key "a" { policy = "write" }`}, acl.Key, "ab", "", ""},
		{"the longest prefix", false, []string{`key_prefix "a/b/" { policy = "write" } key_prefix "a/" { policy = "deny" } key_prefix "" { policy = "read" }`},
			acl.Key, "a/b/c", everything, `p0: key_prefix "a/b/" { policy = "write" }`},
		{"a shorter prefix beside a longer one", false, []string{`key_prefix "a/b/" { policy = "write" } key_prefix "" { policy = "read" }`}, acl.Key, "a/c", "read", `p0: key_prefix "" { policy = "read" }`},
		{"the longest prefix of several policies", false, []string{`key_prefix "a/b/" { policy = "write" }`, `key_prefix "a/" { policy = "deny" }`}, acl.Key, "a/b/c", everything, `p0: key_prefix "a/b/" { policy = "write" }`},
		{"deny before write", false, []string{`key "a" { policy = "write" }`, `key "a" { policy = "deny" }`, `key "a" { policy = "write" }`}, acl.Key, "a", "", `p1: key "a" { policy = "deny" }`},
		{"write before list", false, []string{`key "a" { policy = "list" }`, `key "a" { policy = "write" }`}, acl.Key, "a", everything, `p1: key "a" { policy = "write" }`},
		{"a rule before an open default", true, []string{`key_prefix "a" { policy = "read" }`}, acl.Key, "a", "read", `p0: key_prefix "a" { policy = "read" }`},
		{"another resource", false, []string{`service_prefix "" { policy = "write" }`}, acl.Node, "a", "", ""},
		{"a resource without names", false, []string{`operator = "read"`}, acl.Operator, "", "read", `p0: operator = "read"`},
		{"services ignore letter case", true, []string{`service "DB" { policy = "deny" }`}, acl.Service, "db", "", `p0: service "DB" { policy = "deny" }`},
		{"nodes ignore letter case", true, []string{`node_prefix "db" { policy = "deny" }`}, acl.Node, "DB-1", "", `p0: node_prefix "db" { policy = "deny" }`},
		{"keys do not", false, []string{`key "DB" { policy = "read" }`}, acl.Key, "db", "", ""},
	} {
		p := granted(t, c.open, c.policies...)
		got := allowed(func(a acl.Access) acl.Decision { return p.Decide(c.resource, c.asked, a) })
		by := ""
		if d := p.Decide(c.resource, c.asked, acl.Read); d.Rule != nil {
			by = d.Grant.Policy + ": " + d.Rule.String()
		}
		if got != c.want || by != c.by {
			t.Errorf("%s: %q by %s, want %q by %s", c.name, got, by, c.want, c.by)
		}
	}
}

func TestDecideBelow(t *testing.T) {
	const rules = `key_prefix "app/" { policy = "list" } key_prefix "app/own/" { policy = "write" } key "app/one" { policy = "write" }
		key_prefix "team/" { policy = "write" } key "team/secret" { policy = "deny" } key_prefix "team/open/" { policy = "write" }
		key "single" { policy = "write" }`
	for _, c := range []struct {
		prefix string
		open   bool
		want   string
	}{
		{"app/own/", false, "read list write"},
		{"app/own/deeper/", false, "read list write"},
		{"app/", false, "read list"},
		{"app/one", false, "read list"}, // the rule is about one key, and "app/one2" begins like it
		{"team/", false, ""},
		{"team/open/", false, "read list write"},
		{"single", false, ""},
		{"", false, ""},
		{"other/", true, "read list write"},
		{"", true, ""},
	} {
		p := granted(t, c.open, rules)
		if got := allowed(func(a acl.Access) acl.Decision { return p.DecideBelow(acl.Key, c.prefix, a) }); got != c.want {
			t.Errorf("below %q, open %v: %q, want %q", c.prefix, c.open, got, c.want)
		}
	}
	if d := granted(t, false, rules).DecideBelow(acl.Key, "team/", acl.Write); d.Rule == nil || d.Rule.Name != "team/secret" {
		t.Errorf("%+v does not name the rule that denies", d)
	}
}

func TestCheck(t *testing.T) {
	const accessor = "11111111-2222-4333-8444-555555555571"
	token := &acl.Authorizer{Accessor: accessor, Permissions: granted(t, false, `key_prefix "a" { policy = "read" }`)}
	nobody := &acl.Authorizer{Accessor: acl.AnonymousAccessor, Permissions: granted(t, false)}
	const implicit = ". The anonymous token is used implicitly when a request does not specify a token."
	for _, c := range []struct {
		err  error
		want string
	}{
		{token.Check(acl.Key, "a", acl.Read), ""},
		{token.CheckBelow(acl.Key, "a", acl.Read), ""},
		{token.Check(acl.Key, "a", acl.Write), "Permission denied: token with AccessorID '" + accessor + "' lacks permission 'key:write' on \"a\""},
		{token.CheckBelow(acl.Key, "", acl.Write), "Permission denied: token with AccessorID '" + accessor + "' lacks permission 'key:write'"},
		{nobody.Check(acl.ACL, "", acl.Read), "Permission denied: anonymous token lacks permission 'acl:read'" + implicit},
		{nobody.Check(acl.Service, "web", acl.Write), "Permission denied: anonymous token lacks permission 'service:write' on \"web\"" + implicit},
	} {
		if c.want == "" && c.err == nil {
			continue
		}
		if c.err == nil || c.err.Error() != c.want || mvcc.CodeOf(c.err) != mvcc.Denied {
			t.Errorf("got %v, want %s", c.err, c.want)
		}
	}
}

package acl_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

// store applies commands to a table, each at the next index.
type store struct {
	*acl.Table
	index uint64
}

func newStore() *store { return &store{Table: acl.NewTable()} }

// apply applies a command at the next index. If the command fails, the table is unchanged.
func (s *store) apply(cmd any) error {
	s.index++
	x := s.Txn(&mvcc.Journal{Meter: unmetered{}, Encode: func(b []byte, row any) []byte { return fmt.Appendf(b, "%v", row) }}, s.index)
	var err error
	switch c := cmd.(type) {
	case *acl.Install:
		err = x.Install(c)
	case *acl.Bootstrap:
		_, err = x.Bootstrap(c)
	case *acl.SetPolicy:
		_, err = x.SetPolicy(c)
	case *acl.DeletePolicy:
		err = x.DeletePolicy(c)
	case *acl.SetRole:
		_, err = x.SetRole(c)
	case *acl.DeleteRole:
		err = x.DeleteRole(c)
	case *acl.SetToken:
		_, err = x.SetToken(c)
	case *acl.DeleteToken:
		err = x.DeleteToken(c)
	case *acl.DeleteExpired:
		x.DeleteExpired(c)
	case *acl.SetAuthMethod:
		_, err = x.SetAuthMethod(c)
	case *acl.DeleteAuthMethod:
		err = x.DeleteAuthMethod(c)
	case *acl.SetBindingRule:
		if err = s.CheckBindingRule(&c.Rule); err == nil {
			_, err = x.SetBindingRule(c)
		}
	case *acl.DeleteBindingRule:
		err = x.DeleteBindingRule(c)
	case *acl.Logout:
		err = x.Logout(c)
	}
	if err == nil {
		s.Table = x.Commit()
		x.Notify()
	}
	return err
}

func (s *store) must(tb testing.TB, cmds ...any) {
	tb.Helper()
	for _, cmd := range cmds {
		if err := s.apply(cmd); err != nil {
			tb.Fatalf("%+v: %v", cmd, err)
		}
	}
}

// uuid returns an ID that ends with n.
func uuid(n int) string { return fmt.Sprintf("11111111-2222-4333-8444-%012d", n) }

func policy(n int, name, rules string) *acl.SetPolicy {
	return &acl.SetPolicy{Policy: acl.Policy{ID: uuid(n), Name: name, Rules: rules}, Create: true}
}

func token(n int, secret acl.Secret, policies ...string) *acl.SetToken {
	t := acl.Token{Accessor: uuid(n), Secret: secret}
	for _, name := range policies {
		t.Grants.Policies = append(t.Grants.Policies, acl.Link{Name: name})
	}
	return &acl.SetToken{Token: t, Create: true}
}

func role(n int, name string, grants acl.Grants) *acl.SetRole {
	return &acl.SetRole{Role: acl.Role{ID: uuid(n), Name: name, Grants: grants}, Create: true}
}

func TestRefusedCommands(t *testing.T) {
	s := newStore()
	s.must(t, acl.NewInstall(0, nil), policy(1, "reader", `key_prefix "" { policy = "read" }`), policy(2, "other", ""),
		role(3, "ops", acl.Grants{}), token(4, "secret"), &acl.SetToken{Create: true, Token: acl.Token{Accessor: uuid(5), Secret: "short", ExpiresAt: int64(time.Hour)}})
	change := func(c *acl.SetToken, f func(*acl.Token)) *acl.SetToken { c.Create = false; f(&c.Token); return c }
	for _, c := range []struct {
		name string
		cmd  any
		code mvcc.Code
		want string
	}{
		{"a policy with the name of another", policy(6, "reader", ""), mvcc.Invalid, `Invalid Policy: A Policy with Name "reader" already exists`},
		{"a policy renamed to another", &acl.SetPolicy{Policy: acl.Policy{ID: uuid(2), Name: "reader"}}, mvcc.Invalid, `Invalid Policy: A Policy with Name "reader" already exists`},
		{"a policy with the ID of another", policy(1, "new", ""), mvcc.Invalid, "is already in use"},
		{"a change of a missing policy", &acl.SetPolicy{Policy: acl.Policy{ID: uuid(9), Name: "x"}}, mvcc.Invalid, "cannot find policy " + uuid(9)},
		{"no rules for the built-in policy", &acl.SetPolicy{Policy: acl.Policy{ID: acl.GlobalManagement, Name: "global-management"}}, mvcc.Invalid, "Changing the Rules for the builtin global-management policy is not permitted"},
		{"the built-in policy in one datacenter", &acl.SetPolicy{Policy: acl.Policy{ID: acl.GlobalManagement, Name: "x", Rules: acl.BuiltinPolicies()[0].Rules, Datacenters: []string{"dc1"}}}, mvcc.Invalid, "Changing the Datacenters of the builtin"},
		{"deletion of the built-in policy", &acl.DeletePolicy{ID: acl.GlobalReadOnly}, mvcc.Invalid, "Delete operation not permitted on the builtin builtin/global-read-only policy"},
		{"deletion of a missing policy", &acl.DeletePolicy{ID: uuid(9)}, mvcc.Unknown, "Cannot find policy to delete"},
		{"a role with the name of another", role(6, "ops", acl.Grants{}), mvcc.Invalid, `Invalid Role: A Role with Name "ops" already exists`},
		{"a role with an unknown policy", role(6, "new", acl.Grants{Policies: []acl.Link{{Name: "nope"}}}), mvcc.Invalid, `No such ACL policy with name "nope"`},
		{"a change of a missing role", &acl.SetRole{Role: acl.Role{ID: uuid(9), Name: "x"}}, mvcc.Invalid, "cannot find role"},
		{"deletion of a missing role", &acl.DeleteRole{ID: uuid(9)}, mvcc.Unknown, "Cannot find role to delete"},
		{"a token with an unknown role", &acl.SetToken{Create: true, Token: acl.Token{Accessor: uuid(6), Secret: "x", Roles: []acl.Link{{ID: uuid(9)}}}}, mvcc.Invalid, "No such ACL role with ID"},
		{"a token with the accessor of another", token(4, "x"), mvcc.Invalid, "Invalid Token: AccessorID is already in use"},
		{"a token with the secret of another", token(6, "secret"), mvcc.Invalid, "Invalid Token: SecretID is already in use"},
		{"a token with a reserved accessor", &acl.SetToken{Create: true, Token: acl.Token{Accessor: "00000000-0000-0000-0000-0000000000aa", Secret: "x"}}, mvcc.Invalid, "are reserved"},
		{"a change of a missing token", change(token(9, ""), func(*acl.Token) {}), mvcc.Invalid, "cannot find token"},
		{"a new secret", change(token(4, "new"), func(*acl.Token) {}), mvcc.Invalid, "Changing a token's SecretID is not permitted"},
		{"a token that becomes local", change(token(4, ""), func(t *acl.Token) { t.Local = true }), mvcc.Invalid, "Cannot toggle local mode"},
		{"a longer life", change(token(5, ""), func(t *acl.Token) { t.ExpiresAt = int64(2 * time.Hour) }), mvcc.Invalid, "Cannot change expiration time"},
		{"another method", change(token(5, ""), func(t *acl.Token) { t.AuthMethod = "jwt" }), mvcc.Invalid, "Cannot change AuthMethod"},
		{"deletion of the anonymous token", &acl.DeleteToken{Accessor: acl.AnonymousAccessor}, mvcc.Invalid, "Delete operation not permitted on the anonymous token"},
		{"deletion of a missing token", &acl.DeleteToken{Accessor: uuid(9)}, mvcc.Unknown, "Cannot find token to delete"},
	} {
		before := s.Table
		if err := s.apply(c.cmd); err == nil || !strings.Contains(err.Error(), c.want) || mvcc.CodeOf(err) != c.code || s.Table != before {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

// TestLinks checks a token's links while its policy and role are renamed and deleted.
func TestLinks(t *testing.T) {
	s := newStore()
	s.must(t, policy(1, "reader", `key_prefix "" { policy = "read" }`), policy(2, "writer", `key "a" { policy = "write" }`),
		role(3, "ops", acl.Grants{Policies: []acl.Link{{Name: "writer"}}}),
		&acl.SetToken{Create: true, Token: acl.Token{Accessor: uuid(4), Secret: "s", Grants: acl.Grants{Policies: []acl.Link{{Name: "reader"}, {ID: uuid(1), Name: "ignored"}}}, Roles: []acl.Link{{Name: "ops"}}}})
	for _, c := range []struct {
		name           string
		cmd            any
		policies, role string
		mayWrite, by   string
	}{
		{"at first", nil, "reader", "ops", "true", "writer of role ops"},
		{"after the policy was renamed", &acl.SetPolicy{Policy: acl.Policy{ID: uuid(2), Name: "editor", Rules: `key "a" { policy = "write" }`}}, "reader", "ops", "true", "editor of role ops"},
		{"after the role was renamed", &acl.SetRole{Role: acl.Role{ID: uuid(3), Name: "crew", Grants: acl.Grants{Policies: []acl.Link{{Name: "editor"}}}}}, "reader", "crew", "true", "editor of role crew"},
		{"after the policy of the role was narrowed", &acl.SetPolicy{Policy: acl.Policy{ID: uuid(2), Name: "editor", Rules: `key "a" { policy = "read" }`}}, "reader", "crew", "false", "editor of role crew"},
		{"after the policy of the role was deleted", &acl.DeletePolicy{ID: uuid(2)}, "reader", "crew", "false", "reader of role "},
		{"after the role was deleted", &acl.DeleteRole{ID: uuid(3)}, "reader", "", "false", "reader of role "},
		{"after the other policy was deleted", &acl.DeletePolicy{ID: uuid(1)}, "", "", "false", ""},
	} {
		if c.cmd != nil {
			s.must(t, c.cmd)
		}
		shown, _ := s.Token(&acl.TokenQuery{Secret: "s"}, nil)
		authorizer, err := s.Authorizer("s", 0, acl.Scope{})
		if err != nil {
			t.Fatal(err)
		}
		d, by := authorizer.Decide(acl.Key, "a", acl.Write), ""
		if d.Grant != nil {
			by = d.Grant.Policy + " of role " + d.Grant.Role
		}
		if names(shown.Grants.Policies) != c.policies || names(shown.Roles) != c.role || fmt.Sprint(d.Allowed) != c.mayWrite || by != c.by {
			t.Errorf("%s: policies %v, roles %v, write %v by %q", c.name, shown.Grants.Policies, shown.Roles, d.Allowed, by)
		}
	}
}

func names(links []acl.Link) string {
	var out []string
	for _, l := range links {
		out = append(out, l.Name)
	}
	return strings.Join(out, " ")
}

func TestAuthorizer(t *testing.T) {
	const hour = int64(time.Hour)
	s := newStore()
	if _, err := s.Authorizer("x", 0, acl.Scope{}); mvcc.CodeOf(err) != mvcc.Denied || !strings.HasPrefix(fmt.Sprint(err), "ACL system must be bootstrapped") {
		t.Errorf("before the bootstrap: %v", err)
	}
	if a, err := s.Authorizer("", 0, acl.Scope{Open: true}); err != nil || a.Accessor != acl.AnonymousAccessor || !a.Decide(acl.Key, "a", acl.Write).Allowed {
		t.Errorf("without any row: %+v, %v", a, err)
	}
	management := acl.ManagementToken(uuid(1), "root", "", 0)
	far := policy(2, "far", `key_prefix "" { policy = "write" }`)
	far.Policy.Datacenters = []string{"dc2"}
	s.must(t, acl.NewInstall(0, &management), far, token(3, "far", "far"),
		&acl.SetToken{Create: true, Token: acl.Token{Accessor: uuid(4), Secret: "short", ExpiresAt: hour, Grants: acl.Grants{
			ServiceIdentities: []acl.ServiceIdentity{{Service: "web", Datacenters: []string{"DC1"}}}, NodeIdentities: []acl.NodeIdentity{{Node: "n", Datacenter: "dc1"}},
			TemplatedPolicies: []acl.TemplatedPolicy{{Template: "builtin/dns"}, {Template: "of a later version"}},
		}}})
	for _, c := range []struct {
		name       string
		secret     acl.Secret
		now        int64
		datacenter string
		resource   acl.Resource
		asked      string
		want       string // the deciding rule, or the error
	}{
		{"management", "root", 0, "dc1", acl.ACL, "", `true by global-management: acl = "write"`},
		{"nobody", "", 0, "dc1", acl.Key, "a", "false"},
		{"nobody by name", "anonymous", 0, "dc1", acl.Key, "a", "false"},
		{"an unknown secret", "guess", 0, "dc1", acl.Key, "a", "ACL not found"},
		{"a policy of another datacenter", "far", 0, "dc1", acl.Key, "a", "false"},
		{"a policy of this datacenter", "far", 0, "dc2", acl.Key, "a", `true by far: key_prefix "" { policy = "write" }`},
		{"a service identity", "short", hour - 1, "dc1", acl.Service, "web", `true by service identity web: service "web" { policy = "write" }`},
		{"a service identity elsewhere", "short", 0, "dc2", acl.Service, "web", `false by templated policy builtin/dns: service_prefix "" { policy = "read" }`},
		{"a node identity", "short", 0, "dc1", acl.Node, "n", `true by node identity n: node "n" { policy = "write" }`},
		{"an expired token", "short", hour, "dc1", acl.Service, "web", "ACL not found"},
	} {
		got := ""
		if a, err := s.Authorizer(c.secret, c.now, acl.Scope{Datacenter: c.datacenter}); err != nil {
			got = err.Error()
		} else if d := a.Decide(c.resource, c.asked, acl.Write); d.Rule != nil {
			got = fmt.Sprintf("%v by %s: %s", d.Allowed, d.Grant.Policy, d.Rule)
		} else {
			got = fmt.Sprint(d.Allowed)
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// A token is rejected if one of its policies cannot be parsed, for example because a later version
// wrote it. Ignoring the policy could give the token more permissions.
func TestUnreadableRules(t *testing.T) {
	s := newStore()
	s.must(t, policy(1, "later", "key {"), token(2, "s", "later"))
	if a, err := s.Authorizer("s", 0, acl.Scope{Open: true}); mvcc.CodeOf(err) != mvcc.Denied {
		t.Errorf("the token is %+v, %v", a, err)
	}
}

func TestBootstrapAndReset(t *testing.T) {
	s := newStore()
	first := func(n int, reset uint64) *acl.Bootstrap {
		return &acl.Bootstrap{Token: acl.ManagementToken(uuid(n), acl.Secret(fmt.Sprint("root", n)), "", 0), Reset: reset}
	}
	s.must(t, acl.NewInstall(0, nil), first(1, 0)) // at index 2
	for _, c := range []struct {
		name string
		cmd  *acl.Bootstrap
		code mvcc.Code
		want string
	}{
		{"again", first(2, 0), mvcc.Denied, "Permission denied: ACL bootstrap no longer allowed (reset index: 2)"},
		{"with a wrong index", first(2, 7), mvcc.Invalid, "Invalid bootstrap reset index 7: the reset index is 2"},
		{"after a reset", first(2, 2), 0, ""}, // at index 5
		{"after the same reset", first(3, 2), mvcc.Invalid, "the reset index is 5"},
	} {
		err := s.apply(c.cmd)
		if mvcc.CodeOf(err) != c.code || c.want != "" && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
	for _, secret := range []acl.Secret{"root1", "root2"} {
		if a, err := s.Authorizer(secret, 0, acl.Scope{}); err != nil || !a.Decide(acl.ACL, "", acl.Write).Allowed {
			t.Errorf("%s cannot manage: %v", string(secret), err)
		}
	}
}

func TestInstall(t *testing.T) {
	s := newStore()
	management := acl.ManagementToken(uuid(1), "root", "", 0)
	s.must(t, policy(2, "builtin/global-read-only", ""), acl.NewInstall(0, &management))
	if p, _ := s.Policy(&acl.PolicyQuery{Name: "builtin/global-read-only"}, nil); p.ID != uuid(2) {
		t.Errorf("the policy of a user lost its name to %s", p.ID)
	}
	if err := s.apply(&acl.Bootstrap{Token: acl.ManagementToken(uuid(3), "x", "", 0)}); mvcc.CodeOf(err) != mvcc.Denied {
		t.Errorf("a bootstrap beside the configured token: %v", err)
	}
	// Simulate a later leader that installs the built-in objects again, with the same configured
	// token, and with rules that a later version has extended.
	s.must(t, &acl.SetPolicy{Policy: acl.Policy{ID: acl.GlobalManagement, Name: "root", Rules: acl.BuiltinPolicies()[0].Rules}})
	again := acl.ManagementToken(uuid(4), "root", "", 9)
	install := acl.NewInstall(9, &again)
	install.Policies[0].Rules += "\nnew_resource = \"write\""
	s.must(t, install)
	p, _ := s.Policy(&acl.PolicyQuery{ID: acl.GlobalManagement}, nil)
	if tokens, _ := s.Tokens(&acl.Tokens{}, nil); len(tokens) != 2 || p.Name != "root" || !strings.Contains(p.Rules, "new_resource") {
		t.Errorf("%d tokens, and the policy %+v", len(tokens), p)
	}
	before := s.index
	s.must(t, install)
	if _, index := s.Tokens(&acl.Tokens{}, nil); index > before {
		t.Errorf("an install that changed nothing moved the index to %d", index)
	}
}

func TestExpiredTokensAreDeleted(t *testing.T) {
	s := newStore()
	for i, expires := range []int64{0, 10, 20} {
		c := token(i, acl.Secret(fmt.Sprint(i)))
		c.Token.ExpiresAt = expires
		s.must(t, c)
	}
	for _, c := range []struct {
		at   int64
		want int // tokens that are left
	}{{9, 3}, {10, 2}, {15, 2}, {99, 1}} {
		_, before := s.Tokens(&acl.Tokens{}, nil)
		had := s.ExpiresBefore(c.at)
		s.must(t, &acl.DeleteExpired{At: c.at})
		left, index := s.Tokens(&acl.Tokens{}, nil)
		if len(left) != c.want || s.ExpiresBefore(c.at) || had != (index > before) {
			t.Errorf("at %d %d tokens are left, want %d; there were expired ones: %v, index %d after %d", c.at, len(left), c.want, had, index, before)
		}
	}
}

func TestLists(t *testing.T) {
	s := newStore()
	s.must(t, &acl.SetAuthMethod{Method: acl.AuthMethod{Name: "jwt"}, Create: true}, policy(1, "a", ""), role(2, "r", acl.Grants{Policies: []acl.Link{{Name: "a"}}}), role(3, "q", acl.Grants{}), token(4, "4", "a"),
		&acl.SetToken{Create: true, Token: acl.Token{Accessor: uuid(5), Secret: "5", Roles: []acl.Link{{Name: "r"}}, AuthMethod: "jwt"}},
		&acl.SetToken{Create: true, Token: acl.Token{Accessor: uuid(6), Secret: "6", Grants: acl.Grants{ServiceIdentities: []acl.ServiceIdentity{{Service: "web"}}}}})
	for _, c := range []struct {
		q    acl.Tokens
		want []string
	}{
		{acl.Tokens{}, []string{uuid(4), uuid(5), uuid(6)}},
		{acl.Tokens{Policy: uuid(1)}, []string{uuid(4)}},
		{acl.Tokens{Role: uuid(2)}, []string{uuid(5)}},
		{acl.Tokens{Service: "web"}, []string{uuid(6)}},
		{acl.Tokens{AuthMethod: "jwt"}, []string{uuid(5)}},
		{acl.Tokens{AuthMethod: "oidc"}, nil},
	} {
		var got []string
		tokens, _ := s.Tokens(&c.q, nil)
		for _, t := range tokens {
			got = append(got, t.Accessor)
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%+v: %v, want %v", c.q, got, c.want)
		}
	}
	if roles, _ := s.Roles(&acl.Roles{Policy: uuid(1)}, nil); len(roles) != 1 || roles[0].Name != "r" || names(roles[0].Grants.Policies) != "a" {
		t.Errorf("the roles with the policy are %+v", roles)
	}
}

// Deleting a token's policy wakes a blocking query for the token, because the policy's link
// disappears from the result.
func TestReadersWake(t *testing.T) {
	s := newStore()
	s.must(t, policy(1, "a", ""), token(2, "s", "a"))
	var w mvcc.Watch
	_, before := s.Token(&acl.TokenQuery{Accessor: uuid(2)}, &w)
	s.must(t, &acl.DeletePolicy{ID: uuid(1)})
	ended := make(chan time.Time)
	close(ended)
	woken := false
	for range 100 { // both channels are ready, and either may be taken
		woken = woken || w.Wait(t.Context(), ended)
	}
	if _, now := s.Token(&acl.TokenQuery{Accessor: uuid(2)}, nil); !woken || now <= before {
		t.Errorf("woken %v, index %d after %d", woken, now, before)
	}
}

// unmetered is a [mvcc.Meter] for which rows use no memory.
type unmetered struct{}

func (unmetered) Measure(any) uint32                  { return 0 }
func (unmetered) Changed(mvcc.Change, uint32, uint32) {}

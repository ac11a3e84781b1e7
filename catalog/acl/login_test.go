package acl_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/catalog/acl/login"
	"github.com/muster-sd/muster/internal/mvcc"
)

// issuer signs JWTs.
type issuer struct{ key *ecdsa.PrivateKey }

func newIssuer(tb testing.TB) *issuer {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	return &issuer{key}
}

// method returns the command that creates an auth method. The method trusts the issuer's key, and
// maps the project and groups claims.
func (i *issuer) method(tb testing.TB, name string) *acl.SetAuthMethod {
	tb.Helper()
	public, err := x509.MarshalPKIXPublicKey(i.key.Public())
	if err != nil {
		tb.Fatal(err)
	}
	config, _ := json.Marshal(map[string]any{
		"JWTValidationPubKeys": []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))},
		"ClaimMappings":        map[string]string{"project": "project", "branch": "branch"},
		"ListClaimMappings":    map[string]string{"groups": "groups"},
	})
	return &acl.SetAuthMethod{Create: true, Method: acl.AuthMethod{Name: name, Type: login.TypeJWT, MaxTokenTTL: int64(time.Hour), Config: string(config)}}
}

// proof returns a signed JWT with the given claims. By default, it expires one minute after the
// Unix epoch.
func (i *issuer) proof(tb testing.TB, claims jwt.MapClaims) acl.Secret {
	tb.Helper()
	all := jwt.MapClaims{"exp": 60}
	maps.Copy(all, claims)
	token, err := jwt.NewWithClaims(jwt.SigningMethodES256, all).SignedString(i.key)
	if err != nil {
		tb.Fatal(err)
	}
	return acl.Secret(token)
}

func binding(n int, kind, name, selector string) *acl.SetBindingRule {
	return &acl.SetBindingRule{Create: true, Rule: acl.BindingRule{ID: uuid(n), AuthMethod: "ci", BindType: kind, BindName: name, Selector: selector}}
}

func (s *store) login(proof acl.Secret) (*acl.SetToken, error) {
	return s.Login(context.Background(), nil, &acl.Login{AuthMethod: "ci", Proof: proof, Accessor: uuid(90), Secret: "s90", Meta: map[string]string{"job": "7"}}, time.Unix(1, 0), "dc1")
}

// A newer Go release can reject a certificate that an older one accepted. The log entry of a binding
// rule must have the same effect regardless.
func TestBindingRuleDoesNotDependOnCertificates(t *testing.T) {
	for kind, c := range map[string]struct{ config, selector string }{
		"jwt":        {`{"JWKSURL":"https://issuer","JWKSCACert":"rejected","ClaimMappings":{"b":"branch"}}`, `value.branch == "main"`},
		"kubernetes": {`{"Host":"https://api","CACert":"rejected","ServiceAccountJWT":"x"}`, `serviceaccount.name == "web"`},
	} {
		method := &acl.AuthMethod{Name: "ci", Type: kind, Config: c.config}
		if err := binding(0, "role", "ops", c.selector).Rule.Fits(method); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

func TestLogin(t *testing.T) {
	ci := newIssuer(t)
	template := binding(0, "templated-policy", "builtin/service", "")
	template.Rule.BindVar = "${value.project}"
	for _, c := range []struct {
		name   string
		rules  []*acl.SetBindingRule
		claims jwt.MapClaims
		want   string // the grants and roles, or the error
	}{
		{"a service", []*acl.SetBindingRule{binding(0, "service", "${value.project}", "")}, jwt.MapClaims{"project": "web"}, "{[] [{web []}] [] []} []"},
		{"a part of a name", []*acl.SetBindingRule{binding(0, "node", "ci-${value.project}-x", "")}, jwt.MapClaims{"project": "web"}, "{[] [] [{ci-web-x dc1}] []} []"},
		{"a template", []*acl.SetBindingRule{template}, jwt.MapClaims{"project": "web"}, "{[] [] [] [{builtin/service web []}]} []"},
		{"a role and a policy", []*acl.SetBindingRule{binding(0, "role", "ops", ""), binding(1, "policy", "reader", "")}, nil, fmt.Sprintf("{[{%s }] [] [] []} [{%s }]", uuid(1), uuid(2))},
		{"a role that is not there", []*acl.SetBindingRule{binding(0, "role", "nope", "")}, nil, `no binding rule of the auth method "ci" grants permissions`},
		{"no rule", nil, nil, "no binding rule"},
		{"a selector", []*acl.SetBindingRule{binding(0, "role", "ops", `value.branch == "main" and "dev" in list.groups`)},
			jwt.MapClaims{"branch": "main", "groups": []string{"dev", "ops"}}, fmt.Sprintf("{[] [] [] []} [{%s }]", uuid(2))},
		{"a selector for others", []*acl.SetBindingRule{binding(0, "role", "ops", `value.branch == "main"`)}, jwt.MapClaims{"branch": "next"}, "no binding rule"},
		// A selector must not match a pattern against a claim that the JWT lacks.
		{"a pattern without the claim", []*acl.SetBindingRule{binding(0, "role", "ops", `value.branch matches "^main"`)}, nil, "no binding rule"},
		{"an absent claim is not in value", []*acl.SetBindingRule{binding(0, "service", "with", `"branch" in value`), binding(1, "service", "without", `"branch" not in value`)}, nil, "[{without []}]"},
		{"an empty claim is in value", []*acl.SetBindingRule{binding(0, "service", "with", `"branch" in value`)}, jwt.MapClaims{"branch": ""}, "[{with []}]"},
		{"an absent list", []*acl.SetBindingRule{binding(0, "role", "ops", `"groups" in list or list.groups matches ".*"`)}, nil, "no binding rule"},
		{"an absent claim compares as empty", []*acl.SetBindingRule{binding(0, "role", "ops", `value.branch != ""`)}, nil, "no binding rule"},
		{"capitals and an absent claim in a name", []*acl.SetBindingRule{binding(0, "service", "${value.branch}${value.project}", "")}, jwt.MapClaims{"project": "Shop"}, "[{shop []}]"},
		{"capitals in a role name", []*acl.SetBindingRule{binding(0, "role", "${value.project}", "")}, jwt.MapClaims{"project": "Ops"}, uuid(2)},
		{"the Kelvin sign is not a K", []*acl.SetBindingRule{binding(0, "service", "${value.project}", "")}, jwt.MapClaims{"project": "\u212Aafka"}, "invalid name"},
		{"a selector of what is not mapped", []*acl.SetBindingRule{binding(0, "role", "ops", `value.brnch != "x"`)}, nil, `has no mapping to "value.brnch"`},
		{"a list of what is not mapped", []*acl.SetBindingRule{binding(0, "role", "ops", `"x" not in list.group`)}, nil, `has no mapping to "list.group"`},
		{"a name without the claim", []*acl.SetBindingRule{binding(0, "service", "ci-${value.project}", "")}, nil, `invalid name "ci-"`},
		{"a name of what is not mapped", []*acl.SetBindingRule{binding(0, "service", "${value.x}", "")}, nil, `no mapping to "value.x"`},
		{"a name that no service can have", []*acl.SetBindingRule{binding(0, "service", "${value.project}", "")}, jwt.MapClaims{"project": `a" { policy = "write" }`}, "has the invalid name"},
		{"a claim that looks like a place", []*acl.SetBindingRule{binding(0, "service", "${value.project}", "")}, jwt.MapClaims{"project": "${value.branch}", "branch": "web"}, "has the invalid name"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStore()
			// Create the binding rules under a version of the auth method that maps more claims,
			// and then replace the method with one that maps fewer.
			method, before := ci.method(t, "ci"), ci.method(t, "ci")
			before.Method.Config = strings.NewReplacer(`"branch":"branch"`, `"branch":"branch","b":"brnch","x":"x"`, `"groups":"groups"`, `"groups":"groups","g":"group"`).Replace(before.Method.Config)
			method.Create = false
			s.must(t, before, policy(1, "reader", ""), role(2, "ops", acl.Grants{}))
			for i, rule := range c.rules {
				rule.Rule.ID = uuid(10 + i)
				if err := rule.Validate(); err != nil {
					t.Fatal(err)
				}
				s.must(t, rule)
			}
			s.must(t, method)
			create, err := s.login(ci.proof(t, c.claims))
			got := ""
			if err != nil {
				got = err.Error()
			} else {
				got = fmt.Sprint(create.Token.Grants, create.Token.Roles)
				s.must(t, create)
			}
			if !strings.Contains(got, c.want) || err != nil && mvcc.CodeOf(err) != mvcc.Denied {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// A token from a login is valid for as long as its auth method allows, and no longer.
func TestLifeOfALogin(t *testing.T) {
	ci, other := newIssuer(t), newIssuer(t)
	s := newStore()
	s.must(t, acl.NewInstall(0, nil), ci.method(t, "ci"), other.method(t, "other"), binding(10, "service", "web", ""), token(5, "s5"))
	if _, err := s.login(other.proof(t, nil)); mvcc.CodeOf(err) != mvcc.Invalid || !strings.Contains(err.Error(), "signature") {
		t.Errorf("the proof of another issuer: %v", err)
	}
	create, err := s.login(ci.proof(t, nil))
	if err != nil {
		t.Fatal(err)
	}
	got := create.Token
	if got.AuthMethod != "ci" || got.ExpiresAt != int64(time.Hour+time.Second) || !got.Local || got.Description != `token created via login: {"job":"7"}` {
		t.Errorf("got %+v", got)
	}
	s.must(t, create)
	if err := s.apply(&acl.Logout{Accessor: uuid(5)}); mvcc.CodeOf(err) != mvcc.Denied {
		t.Errorf("a token of no login logs out: %v", err)
	}
	s.must(t, &acl.Logout{Accessor: uuid(90)}, create)

	s.must(t, &acl.DeleteAuthMethod{Name: "ci"})
	tokens, _ := s.Tokens(&acl.Tokens{}, nil)
	if rules, _ := s.BindingRules(&acl.BindingRules{}, nil); len(tokens) != 2 || len(rules) != 0 {
		t.Errorf("%d tokens and %d rules are left", len(tokens), len(rules))
	}
	// A login that was verified before its auth method was deleted must not create a token.
	if err := s.apply(create); err == nil || !strings.Contains(err.Error(), `there is no auth method "ci"`) {
		t.Errorf("got %v", err)
	}
	if _, err := s.login(ci.proof(t, nil)); mvcc.CodeOf(err) != mvcc.Denied || !strings.Contains(err.Error(), `ACL not found: auth method "ci" not found`) {
		t.Errorf("got %v", err)
	}
}

func TestRefusedMethodsAndRules(t *testing.T) {
	ci := newIssuer(t)
	method := func(change func(*acl.AuthMethod)) *acl.SetAuthMethod {
		c := ci.method(t, "ci")
		change(&c.Method)
		return c
	}
	for _, c := range []struct {
		cmd  interface{ Validate() error }
		want string
	}{
		{method(func(m *acl.AuthMethod) { m.Name = "a b" }), "invalid Name"},
		{method(func(m *acl.AuthMethod) { m.Type = "aws-iam" }), `Type should be one of: [jwt kubernetes], found "aws-iam"`},
		{method(func(m *acl.AuthMethod) { m.MaxTokenTTL = int64(time.Second) }), "MaxTokenTTL cannot be less than 1m0s (was 1s)"},
		{method(func(m *acl.AuthMethod) { m.Locality = "here" }), `TokenLocality should be "local" or "global"`},
		{method(func(m *acl.AuthMethod) { m.Config = "" }), "expected a JSON object"},
		{method(func(m *acl.AuthMethod) {
			m.Type, m.Config = "kubernetes", `{"Host": "k", "ServiceAccountJWT": "\u003chidden>"}`
		}), "placeholder"},
		{binding(1, "role", "x", `value.a matches "(`+strings.Repeat("x", 8000)+`){400}"`), "too complex"},
		{binding(1, "user", "x", ""), "BindType should be one of: [node policy role service templated-policy]"},
		{binding(1, "role", "", ""), "BindName must have 1 to 1024 characters"},
		{binding(1, "templated-policy", "x", ""), `there is no templated policy "x"`},
		{binding(1, "role", "x", "value.a =="), "invalid Selector"},
		{binding(1, "role", "x", "claims.a == b"), `Selector "claims.a" is not valid`},
		{&acl.Login{Accessor: uuid(1), Secret: "s", Meta: map[string]string{"a": strings.Repeat("x", 5000)}}, "Meta has 5001 bytes"},
	} {
		if err := c.cmd.Validate(); mvcc.CodeOf(err) != mvcc.Invalid || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
	s := newStore()
	s.must(t, ci.method(t, "ci"))
	if err := s.apply(ci.method(t, "ci")); err == nil {
		t.Error("there are two methods of a name")
	}
	if err := s.apply(&acl.SetBindingRule{Create: true, Rule: acl.BindingRule{ID: uuid(1), AuthMethod: "nope"}}); err == nil {
		t.Error("a rule is for a method that is not there")
	}
	for _, rule := range []*acl.SetBindingRule{binding(1, "role", "x", `value.brnch != "x"`), binding(1, "role", "x", `"x" in list.group`), binding(1, "service", "ci-${value.projekt}", ""), binding(1, "service", "${project}", "")} {
		if err := s.apply(rule); mvcc.CodeOf(err) != mvcc.Invalid || !strings.Contains(err.Error(), "the auth method has no mapping to") {
			t.Errorf("%+v: %v", rule.Rule, err)
		}
	}
}

// FuzzBinding interpolates arbitrary JWT claims into a binding rule's name. Whatever the claims
// contain, the login must get either the kind of identity that the rule grants, or nothing.
func FuzzBinding(f *testing.F) {
	ci := newIssuer(f)
	f.Add("ci-${value.project}", "web", `value.project == "web"`)
	f.Add("${value.project}${value.branch}", "${value.branch}", `value.project matches "${"`)
	f.Fuzz(func(t *testing.T, name, project, selector string) {
		rule := binding(10, "service", name, selector)
		if rule.Validate() != nil {
			t.Skip()
		}
		s := newStore()
		s.must(t, ci.method(t, "ci"))
		if s.apply(rule) != nil {
			t.Skip()
		}
		create, err := s.login(ci.proof(t, jwt.MapClaims{"project": project}))
		if err != nil {
			return
		}
		if err := create.Validate(); err != nil {
			t.Errorf("the token is not valid: %v", err)
		}
		for _, i := range create.Token.Grants.ServiceIdentities {
			if strings.ContainsAny(i.Service, "\"{} ") {
				t.Errorf("the service is %q", i.Service)
			}
		}
	})
}

func TestAuthMethodForms(t *testing.T) {
	for _, c := range []struct {
		kind, config string
		warnings     int
	}{
		{"jwt", newIssuer(t).method(t, "ci").Method.Config, 0},
		{"jwt", `{"JWKSURL": "https://ci.example", "BoundAudiences": ["a"]}`, 0},
		{"jwt", `{"JWKSURL": "https://ci.example", "BoundAudiences": "a"}`, 0},
		{"jwt", `{"JWKSURL": "http://127.0.0.1:4646/keys"}`, 0},
		{"jwt", `{"OIDCDiscoveryURL": "HTTP://ci.example"}`, 1},
		{"kubernetes", `{"Host": "https://k8s.example", "ServiceAccountJWT": "x"}`, 0},
		{"kubernetes", `{"Host": "127.0.0.1:6443", "ServiceAccountJWT": "x"}`, 0},
	} {
		m := acl.AuthMethod{Name: "m", Type: c.kind, Config: c.config}
		if err := (&acl.SetAuthMethod{Method: m}).Validate(); err != nil || len(m.Warnings()) != c.warnings {
			t.Errorf("%s: error %v, warnings %q", c.config, err, m.Warnings())
		}
	}
}

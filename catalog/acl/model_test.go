package acl_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

func TestNamesOfResourcesAndAccess(t *testing.T) {
	for _, name := range []string{"acl", "agent", "event", "key", "keyring", "mesh", "node", "operator", "peering", "query", "service", "session"} {
		if r, ok := acl.ResourceNamed(name); !ok || r.String() != name {
			t.Errorf("%q is the resource %v, %v", name, r, ok)
		}
	}
	if r, ok := acl.ResourceNamed("keys"); ok {
		t.Errorf("there is the resource %v", r)
	}
	for _, c := range []struct {
		resource acl.Resource
		name     string
		want     bool
	}{{acl.Key, "list", true}, {acl.Service, "list", false}, {acl.Service, "write", true}, {acl.Key, "", false}, {acl.Key, "all", false}} {
		if _, ok := acl.AccessNamed(c.resource, c.name); ok != c.want {
			t.Errorf("%v:%s is an access: %v", c.resource, c.name, ok)
		}
	}
}

// TestBuiltinPolicies checks that the built-in policies are valid, and grant the access that their
// names suggest.
func TestBuiltinPolicies(t *testing.T) {
	for _, p := range acl.BuiltinPolicies() {
		if err := p.Validate(); err != nil {
			t.Errorf("%s: %v", p.Name, err)
		}
		permissions := granted(t, false, p.Rules)
		for _, name := range []string{"acl", "agent", "event", "key", "keyring", "mesh", "node", "operator", "peering", "query", "service", "session"} {
			r, _ := acl.ResourceNamed(name)
			writes := permissions.Decide(r, "", acl.Write).Allowed
			if !permissions.Decide(r, "", acl.Read).Allowed || writes != (p.ID == acl.GlobalManagement) {
				t.Errorf("%s writes %s: %v", p.Name, name, writes)
			}
		}
	}
}

func TestTemplates(t *testing.T) {
	want := map[string]string{
		"builtin/api-gateway":  `mesh = "read" node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } service "x" { policy = "write" }`,
		"builtin/dns":          `node_prefix "" { policy = "read" } service_prefix "" { policy = "read" } query_prefix "" { policy = "read" }`,
		"builtin/node":         `node "x" { policy = "write" } service_prefix "" { policy = "read" }`,
		"builtin/nomad-client": `agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" } service_prefix "" { policy = "write" } key_prefix "" { policy = "read" }`,
		"builtin/nomad-server": `acl = "write" agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" } service_prefix "" { policy = "write" }`,
		"builtin/service":      `service "x" { policy = "write" } service "x-sidecar-proxy" { policy = "write" } service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`,
	}
	last := ""
	for _, template := range acl.Templates() {
		if got := strings.ReplaceAll(acl.Format(template.Rules("x")), "\n", " "); got != want[template.Name] {
			t.Errorf("%s grants %s, want %s", template.Name, got, want[template.Name])
		}
		if template.Name <= last {
			t.Errorf("%s stands behind %s", template.Name, last)
		}
		last = template.Name
		delete(want, template.Name)
	}
	if len(want) > 0 {
		t.Errorf("no template has the rules of %v", want)
	}
}

func TestCheckOfRows(t *testing.T) {
	const id = "11111111-2222-4333-8444-555555555571"
	token := func(change func(*acl.Token)) error {
		row := acl.Token{Accessor: id, Secret: "s"}
		change(&row)
		return row.Validate()
	}
	grants := func(g acl.Grants) error { return (&acl.Role{Name: "r", Grants: g}).Validate() }
	for _, c := range []struct {
		name string
		err  error
		want string // text that the error must contain, or empty for no error
	}{
		{"a policy", (&acl.Policy{Name: "a/b-c_1", Rules: `acl = "read"`}).Validate(), ""},
		{"a policy without a name", (&acl.Policy{}).Validate(), "Invalid Policy: no Name is set"},
		{"a policy with a space", (&acl.Policy{Name: "a b"}).Validate(), "Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' are allowed"},
		{"a policy with two slashes", (&acl.Policy{Name: "a/b/c"}).Validate(), "a single '/'"},
		{"a policy with a long name", (&acl.Policy{Name: strings.Repeat("n", 129)}).Validate(), "It has 129 characters, which exceeds the limit of 128"},
		{"a policy with bad rules", (&acl.Policy{Name: "a", Rules: "key {"}).Validate(), "Failed to parse ACL rules"},
		{"a new policy", (&acl.SetPolicy{Policy: acl.Policy{ID: id, Name: "a"}}).Validate(), ""},
		{"a new policy without an ID", (&acl.SetPolicy{Policy: acl.Policy{Name: "a"}}).Validate(), `Invalid Policy: ID "" is not a UUID`},
		{"a new role", (&acl.SetRole{Role: acl.Role{ID: id, Name: "a"}}).Validate(), ""},
		{"a new role with a bad ID", (&acl.SetRole{Role: acl.Role{ID: strings.ToUpper("a" + id[1:]), Name: "a"}}).Validate(), "is not a UUID in lower case"},
		{"a role", (&acl.Role{Name: "ops-1_a"}).Validate(), ""},
		{"a role without a name", (&acl.Role{}).Validate(), "Invalid Role: no Name is set"},
		{"a role with a slash", (&acl.Role{Name: "a/b"}).Validate(), "Invalid Role: invalid Name"},
		{"a role with a long name", (&acl.Role{Name: strings.Repeat("n", 257)}).Validate(), "exceeds the limit of 256"},
		{"identities", grants(acl.Grants{ServiceIdentities: []acl.ServiceIdentity{{Service: "web-1_a"}}, NodeIdentities: []acl.NodeIdentity{{Node: "n", Datacenter: "dc1"}},
			TemplatedPolicies: []acl.TemplatedPolicy{{Template: "builtin/dns"}, {Template: "builtin/service", Name: "web"}}}), ""},
		{"a service identity without a name", grants(acl.Grants{ServiceIdentities: []acl.ServiceIdentity{{}}}), "Invalid Role: a service identity has no name"},
		{"a service identity in capitals", grants(acl.Grants{ServiceIdentities: []acl.ServiceIdentity{{Service: "Web"}}}), `the invalid name "Web"`},
		{"a service identity that ends with a hyphen", grants(acl.Grants{ServiceIdentities: []acl.ServiceIdentity{{Service: "web-"}}}), "invalid name"},
		{"a node identity without a datacenter", grants(acl.Grants{NodeIdentities: []acl.NodeIdentity{{Node: "n"}}}), `the node identity "n" has no datacenter`},
		{"an unknown template", grants(acl.Grants{TemplatedPolicies: []acl.TemplatedPolicy{{Template: "x"}}}), `there is no templated policy "x"`},
		{"a template without its name", grants(acl.Grants{TemplatedPolicies: []acl.TemplatedPolicy{{Template: "builtin/node"}}}), "the templated policy builtin/node has no name"},
		{"a template with a name too many", grants(acl.Grants{TemplatedPolicies: []acl.TemplatedPolicy{{Template: "builtin/dns", Name: "x"}}}), `takes no name, found "x"`},
		{"a token", token(func(*acl.Token) {}), ""},
		{"a token with a bad accessor", token(func(r *acl.Token) { r.Accessor = "me" }), "Invalid Token: AccessorID - not a valid UUID"},
		{"a new token without a secret", (&acl.SetToken{Token: acl.Token{Accessor: id}, Create: true}).Validate(), "Invalid Token: no SecretID is set"},
		{"a token that expires soon", token(func(r *acl.Token) { r.ExpiresAt = int64(30 * time.Second) }), "ExpirationTime cannot be less than 1m0s in the future (was 30s)"},
		{"a token that expires later", token(func(r *acl.Token) { r.ExpiresAt = int64(time.Minute) }), ""},
	} {
		if c.want == "" {
			if c.err != nil {
				t.Errorf("%s: %v", c.name, c.err)
			}
		} else if c.err == nil || !strings.Contains(c.err.Error(), c.want) || mvcc.CodeOf(c.err) != mvcc.Invalid {
			t.Errorf("%s: %v, want an error with %q", c.name, c.err, c.want)
		}
	}
}

func TestExpired(t *testing.T) {
	for _, c := range []struct {
		expires, now int64
		want         bool
	}{{0, 100, false}, {100, 99, false}, {100, 100, true}} {
		if got := (&acl.Token{ExpiresAt: c.expires}).Expired(c.now); got != c.want {
			t.Errorf("a token that expires at %d is expired at %d: %v", c.expires, c.now, got)
		}
	}
}

// A token's secret does not appear when the token is formatted with fmt or encoded as JSON.
func TestSecretsAreNotPrinted(t *testing.T) {
	token := acl.Token{Accessor: "public", Secret: "very secret"}
	encoded, err := json.Marshal(&token)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{fmt.Sprint(token), fmt.Sprintf("%+v", &token), fmt.Sprintf("%#v", token), fmt.Sprintf("%q %x", token.Secret, token.Secret), string(encoded)} {
		if !strings.Contains(text, "hidden") && !strings.Contains(text, fmt.Sprintf("%x", "<hidden>")) || strings.Contains(text, "very") || strings.Contains(text, fmt.Sprintf("%x", "very")) {
			t.Errorf("printed as %s", text)
		}
	}
	if !token.Secret.Equal("very secret") || token.Secret.Equal("very secreT") || token.Secret.Equal("") {
		t.Error("secrets are compared wrongly")
	}
}

package api

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/api/apitype"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health/check"
)

// TestTokensPoliciesAndRoles takes tokens, policies and roles through their life cycle. It checks
// that the responses have the fields that clients read, and no others.
func TestTokensPoliciesAndRoles(t *testing.T) {
	g := newGuarded(t)
	values := map[string]string{} // field values from earlier responses, by name
	for _, c := range []struct {
		request, body string
		status        int
		want          string // an object that the answer has, or words in it
		keep          string // NAME=FIELD
	}{
		{"PUT /v1/acl/policy", `{"Name": "reader", "Rules": "key_prefix \"\" { policy = \"read\" }", "Datacenters": ["dc1"]}`, 200, `{"Name": "reader", "Description": "", "Datacenters": ["dc1"]}`, "policy=ID"},
		{"GET /v1/acl/policy/$policy", "", 200, `{"Name": "reader", "ID": "$policy", "Rules": "key_prefix \"\" { policy = \"read\" }"}`, "hash=Hash"},
		{"GET /v1/acl/policy/name/reader", "", 200, `{"ID": "$policy", "Hash": "$hash"}`, ""},
		{"PUT /v1/acl/policy/$policy", `{"Name": "reader2", "Hash": "$hash"}`, 200, `{"Name": "reader2", "Rules": ""}`, ""},
		{"GET /v1/acl/policy/name/reader", "", 404, "Requested policy does not exist: ACL not found", ""},
		{"PUT /v1/acl/policy", `{"ID": "$policy", "Name": "x"}`, 400, "Cannot specify the ID when creating a new policy", ""},
		{"PUT /v1/acl/policy/$policy", `{"ID": "` + someID + `", "Name": "x"}`, 400, "Policy ID in URL and payload do not match", ""},
		{"PUT /v1/acl/policy", `{"Name":`, 400, "Policy decoding failed: unexpected EOF", ""},
		{"PUT /v1/acl/policy", `{"Name": "x", "Namespace": "n"}`, 400, "Namespaces are a Consul Enterprise feature", ""},
		{"GET /v1/acl/policy/", "", 400, "Missing policy ID", ""},

		{"PUT /v1/acl/role", `{"Name": "ops", "Policies": [{"Name": "reader2"}], "ServiceIdentities": [{"ServiceName": "web"}]}`, 200, `{"Name": "ops", "Policies": [{"ID": "$policy", "Name": "reader2"}], "ServiceIdentities": [{"ServiceName": "web"}]}`, "role=ID"},
		{"PUT /v1/acl/role/$role", `{"Name": "ops", "Policies": [{"Name": "READER2"}]}`, 200, `{"Policies": [{"ID": "$policy"}]}`, ""},
		{"PUT /v1/acl/token", `{"Policies": [{"Name": "Reader2"}], "Roles": [{"Name": "OPS"}]}`, 200, `{"Policies": [{"ID": "$policy"}], "Roles": [{"ID": "$role"}]}`, ""},
		{"PUT /v1/acl/policy", `{"Name": "SOME"}`, 200, `{"Name": "SOME"}`, ""},
		{"PUT /v1/acl/token", `{"Policies": [{"Name": "some"}]}`, 200, `{"Policies": [{"Name": "some"}]}`, ""},
		{"PUT /v1/acl/token", `{"Policies": [{"Name": "Some"}]}`, 500, `No such ACL policy with name "Some"`, ""},
		{"PUT /v1/acl/token", `{"TemplatedPolicies": [{"TemplateName": "builtin/dns", "TemplateID": "` + someID + `"}]}`, 200, "builtin/dns", ""},
		{"GET /v1/acl/role/name/ops", "", 200, `{"ID": "$role", "Policies": [{"ID": "$policy", "Name": "reader2"}]}`, ""},
		{"PUT /v1/acl/role/$role", `{"Name": "ops2", "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}]}`, 200, `{"Name": "ops2", "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}]}`, ""},
		{"GET /v1/acl/role/11111111-2222-4333-8444-000000000099", "", 404, "Requested role does not exist: ACL not found", ""},

		{"PUT /v1/acl/token", `{"Description": "d", "Policies": [{"ID": "$policy"}], "Roles": [{"Name": "ops2"}], "TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "api"}}], "ExpirationTTL": "1h"}`, 200,
			`{"Description": "d", "Local": false, "Policies": [{"ID": "$policy", "Name": "reader2"}], "Roles": [{"ID": "$role", "Name": "ops2"}], "TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "api"}}]}`, "token=AccessorID"},
		{"GET /v1/acl/token/$token", "", 200, `{"Description": "d"}`, "secret=SecretID"},
		{"GET /v1/acl/token/$token", "", 200, `{"SecretID": "$secret"}`, "end=ExpirationTime"},
		{"GET /v1/acl/token/$token?expanded", "", 200, `{"ExpandedPolicies": [{"ID": "$policy"}], "ExpandedRoles": [{"ID": "$role"}], "AgentACLDefaultPolicy": "deny", "AgentACLDownPolicy": "extend-cache", "ResolvedByAgent": "n1", "NamespaceDefaultRoleIDs": null}`, ""},
		{"PUT /v1/acl/token/$token", `{"AccessorID": "$token", "SecretID": "$secret", "ExpirationTime": "$end"}`, 200, `{"Description": "", "ExpirationTime": "$end"}`, ""},
		{"PUT /v1/acl/token/$token", `{"ExpirationTTL": "2h"}`, 500, "Cannot change expiration time", ""},
		{"PUT /v1/acl/token/$token", `{"AccessorID": "` + someID + `"}`, 400, "Token Accessor ID in URL and payload do not match", ""},
		{"PUT /v1/acl/token/$token/clone", `{"Description": "copy"}`, 200, `{"Description": "copy", "ExpirationTime": "$end"}`, "clone=AccessorID"},
		{"PUT /v1/acl/token/$token/clone", "", 400, "Token decoding failed: EOF", ""},
		{"PUT /v1/acl/token/11111111-2222-4333-8444-000000000099/clone", "{}", 403, "token does not exist: ACL not found", ""},
		{"PUT /v1/acl/token", `{"AccessorID": "11111111-2222-4333-8444-0000000000FF", "SecretID": "11111111-2222-4333-8444-0000000000FE"}`, 200, `{"AccessorID": "11111111-2222-4333-8444-0000000000ff", "SecretID": "11111111-2222-4333-8444-0000000000FE"}`, ""},
		{"GET /v1/acl/token/11111111-2222-4333-8444-0000000000FF", "", 200, `{"Description": ""}`, ""},
		{"PUT /v1/acl/token", `{"SecretID": "guess"}`, 500, "Invalid Token: SecretID - not a valid UUID", ""},
		{"PUT /v1/acl/token", `{"AccessorID": "me"}`, 500, "Invalid Token: AccessorID - not a valid UUID", ""},
		{"PUT /v1/acl/token", `{"ExpirationTTL": "1s"}`, 500, "ExpirationTime cannot be less than 1m0s in the future (was 1s)", ""},
		{"PUT /v1/acl/token", `{"ExpirationTTL": "1h", "ExpirationTime": "2100-01-01T00:00:00Z"}`, 500, "cannot both be set", ""},
		{"GET /v1/acl/tokens?role=$role&policy=$policy", "", 500, "can only filter by one of", ""},
		{"GET /v1/acl/token/11111111-2222-4333-8444-000000000099", "", 403, "token does not exist: ACL not found", ""},
		{"GET /v1/acl/token/", "", 400, "Missing token AccessorID", ""},
		{"DELETE /v1/acl/token/$token", "", 200, "true", ""},
		{"DELETE /v1/acl/token/$token", "", 404, "Cannot find token to delete", ""},
		{"DELETE /v1/acl/token/11111111-2222-4333-8444-000000000000", "", 500, "Deletion of the request's authorization token is not permitted", ""},
		{"PUT /v1/acl/bootstrap", "", 403, "Permission denied: ACL bootstrap no longer allowed (reset index: 1)", ""},
	} {
		fill := func(text string) string {
			for name, value := range values {
				text = strings.ReplaceAll(text, "$"+name, value)
			}
			return text
		}
		w := g.ask(root, fill(c.request), fill(c.body))
		if w.Code != c.status {
			t.Errorf("%s %s: got %d %s, want %d", c.request, c.body, w.Code, w.Body, c.status)
			continue
		}
		if !strings.HasPrefix(c.want, "{") {
			if !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("%s: got %s, want %s", c.request, w.Body, c.want)
			}
			continue
		}
		var got, want map[string]any
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(fill(c.want)), &want); err != nil {
			t.Fatal(err)
		}
		if !includes(got, want) {
			t.Errorf("%s %s:\n got %s\nwant %s", c.request, c.body, w.Body, fill(c.want))
		}
		if name, field, ok := strings.Cut(c.keep, "="); ok {
			values[name], _ = got[field].(string)
		}
	}
}

// includes reports whether the decoded JSON value got contains want. An object must have every
// field of want. A list must have the same length as want, and each element must contain its
// counterpart.
func includes(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, ok := got.(map[string]any)
		for name, value := range want {
			found, there := got[name]
			if ok = ok && there && includes(found, value); !ok {
				return false
			}
		}
		return ok
	case []any:
		got, ok := got.([]any)
		if !ok || len(got) != len(want) {
			return false
		}
		for i := range want {
			if !includes(got[i], want[i]) {
				return false
			}
		}
		return true
	}
	return got == want
}

func TestSecretsAreForThoseWhoMayWriteTokens(t *testing.T) {
	g := newGuarded(t)
	reader := g.grant(acl.Rule{Resource: acl.ACL, Access: acl.Read})
	for _, request := range []string{"GET /v1/acl/tokens", "GET /v1/acl/token/11111111-2222-4333-8444-000000000000", "GET /v1/acl/token/" + someID + "?expanded"} {
		if w := g.ask(reader, request, ""); w.Code != 200 || strings.Contains(w.Body.String(), root) || !strings.Contains(w.Body.String(), `"SecretID":"\u003chidden\u003e"`) {
			t.Errorf("%s: %d %s", request, w.Code, w.Body)
		}
	}
	if w := g.ask(reader, "GET /v1/acl/token/self", ""); !strings.Contains(w.Body.String(), `"SecretID":"`+reader+`"`) {
		t.Errorf("self: %s", w.Body)
	}
	if w := g.ask(reader, "PUT /v1/acl/token/"+someID+"/clone", "{}"); w.Code != 403 {
		t.Errorf("a reader clones a token: %d %s", w.Code, w.Body)
	}
}

// A caller that reduces its own permissions gets the written policy as the response, not an error
// saying that it may no longer read the policy.
func TestNarrowingOnesOwnRights(t *testing.T) {
	g := newGuarded(t)
	self := g.grant(acl.Rule{Resource: acl.ACL, Access: acl.Write})
	if w := g.ask(self, "PUT /v1/acl/policy/"+self, `{"Name": "narrow", "Rules": "acl = \"deny\""}`); w.Code != 200 || !strings.Contains(w.Body.String(), `"Name":"narrow"`) {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
	if w := g.ask(self, "GET /v1/acl/policies", ""); w.Code != 403 {
		t.Errorf("afterwards: got %d %s", w.Code, w.Body)
	}
}

func TestDefaultToken(t *testing.T) {
	g := newGuarded(t)
	g.ok("PUT /v1/agent/token/default", `{"Token": "`+g.grant(acl.Rule{Resource: acl.Key, Prefix: true, Access: acl.Read})+`"}`)
	run(t, g.http, []exchange{
		{request: "GET /v1/kv/app/a?raw", status: 200, body: "v"},
		{request: "GET /v1/kv/app/a?raw", headers: []string{"X-Consul-Token", "anonymous"}, status: 403, body: `Permission denied: anonymous token lacks permission 'key:read' on "app/a". The anonymous token is used implicitly when a request does not specify a token.`},
		{request: "GET /v1/kv/app/a?raw", headers: []string{"X-Consul-Token", "guess"}, status: 403, body: "ACL not found"},
		{request: "PUT /v1/agent/token/zz", send: "{}", headers: []string{"X-Consul-Token", root}, status: 404, body: "Token is unknown"},
	})
	// The default token is not stored in a registration, because the agent may get another default
	// token later.
	var kept string
	g.local.addService = func(r check.Registration, _ bool) error { kept = r.Token; return nil }
	g.ok("PUT /v1/agent/token/default", `{"Token": "`+root+`"}`)
	for _, sent := range []string{"", root} {
		if w := g.ask(sent, "PUT /v1/agent/service/register", `{"Name": "x"}`); w.Code != 200 || kept != sent {
			t.Errorf("sent %q: got %d %s, kept %q", sent, w.Code, w.Body, kept)
		}
	}
}

func TestFilteredListsSaySo(t *testing.T) {
	g := newGuarded(t)
	some := g.grant(acl.Rule{Resource: acl.Node, Name: "n1", Access: acl.Read}, acl.Rule{Resource: acl.Service, Name: "web", Access: acl.Read}, acl.Rule{Resource: acl.Key, Name: "app/a", Access: acl.Read})
	const filtered = "X-Consul-Results-Filtered-By-Acls"
	for _, request := range []string{"GET /v1/kv/?keys", "GET /v1/kv/?recurse", "GET /v1/catalog/services", "GET /v1/health/state/any", "GET /v1/agent/members", "GET /v1/agent/services", "GET /v1/agent/checks"} {
		for token, want := range map[string]string{some: "true", root: "", "": ""} {
			if got := g.ask(token, request, "").Header().Get(filtered); got != want {
				t.Errorf("%s with %q: %s is %q, want %q", request, token, filtered, got, want)
			}
		}
	}
	read := `[{"KV": {"Verb": "get", "Key": "app/secret"}}]`
	if w := g.ask(some, "PUT /v1/txn", read); !strings.Contains(w.Body.String(), `"ResultsFilteredByACLs":true`) {
		t.Errorf("a transaction: %s", w.Body)
	}
}

func TestExplain(t *testing.T) {
	g := newGuarded(t)
	id := "11111111-2222-4333-8444-0000000000aa"
	g.ok("PUT /v1/acl/policy", `{"Name": "web", "Rules": "key_prefix \"app/\" { policy = \"read\" }"}`)
	g.ok("PUT /v1/acl/role", `{"Name": "ops", "Policies": [{"Name": "web"}]}`)
	g.ok("PUT /v1/acl/token", `{"AccessorID": "`+id+`", "SecretID": "`+id+`", "Roles": [{"Name": "ops"}], "ServiceIdentities": [{"ServiceName": "db"}]}`)
	for query, want := range map[string]string{
		"resource=key&name=app/x&access=write":               `{"Allowed":false,"Access":"write","Resource":"key","Name":"app/x","Token":"` + id + `","Default":"deny","By":{"Policy":"web","Role":"ops","Rule":"key_prefix \"app/\" { policy = \"read\" }"}}`,
		"resource=key&name=x&access=list":                    `{"Allowed":false,"Access":"list","Resource":"key","Name":"x","Token":"` + id + `","Default":"deny","By":null}`,
		"resource=service&name=db&access=write":              `{"Allowed":true,"Access":"write","Resource":"service","Name":"db","Token":"` + id + `","Default":"deny","By":{"Policy":"service identity db","Role":"","Rule":"service \"db\" { policy = \"write\" }"}}`,
		"resource=operator&access=read&accessor=" + id:       `{"Allowed":false,"Access":"read","Resource":"operator","Token":"` + id + `","Default":"deny","By":null}`,
		"resource=key&name=x&access=read&accessor=" + someID: `Permission denied: token with AccessorID '` + id + `' lacks permission 'acl:read'`,
		"resource=keys&name=x&access=read":                   `Invalid value for resource: "keys". It must be one of acl, agent, event, key, keyring, mesh, node, operator, peering, query, service, session, etcd_key, znode`,
		"resource=node&name=x&access=list":                   `Invalid value for access: "list". It must be read or write, or list for keys`,
		"resource=node&name=x":                               `Invalid value for access: "". It must be read or write, or list for keys`,
		"resource=node&access=read":                          `Missing value for name: rules for node require a name`,
		"resource=acl&name=x&access=read":                    `Invalid value for name: "x". Rules for acl have no names`,
	} {
		if w := g.ask(id, "GET /v1/acl/explain?"+query, ""); w.Body.String() != want {
			t.Errorf("%s:\n got %s\nwant %s", query, w.Body, want)
		}
	}
	if got := g.ok("GET /v1/acl/explain?resource=key&name=x&access=read&accessor="+id, ""); !strings.Contains(got, `"Token":"`+id+`"`) {
		t.Errorf("of another token: %s", got)
	}
	if w := g.ask(id, "POST /v1/internal/acl/authorize", `[{"Resource": "key", "Segment": "app/a", "Access": "read"}, {"Resource": "acl", "Access": "write"}]`); w.Body.String() !=
		`[{"Resource":"key","Segment":"app/a","Access":"read","Allow":true},{"Resource":"acl","Segment":"","Access":"write","Allow":false}]` {
		t.Errorf("many questions: %s", w.Body)
	}
	if w := g.ask(id, "POST /v1/internal/acl/authorize?explain", `[{"Resource": "key", "Segment": "app/a", "Access": "write"}, {"Resource": "acl", "Access": "write"}]`); w.Body.String() !=
		`[{"Resource":"key","Segment":"app/a","Access":"write","Allow":false,"By":{"Policy":"web","Role":"ops","Rule":"key_prefix \"app/\" { policy = \"read\" }"}},{"Resource":"acl","Segment":"","Access":"write","Allow":false}]` {
		t.Errorf("many questions with their rules: %s", w.Body)
	}
}

func TestTemplatedPolicies(t *testing.T) {
	g := newGuarded(t)
	if got := g.ok("GET /v1/acl/templated-policies", ""); strings.Count(got, `"TemplateName"`) != len(acl.Templates()) {
		t.Errorf("got %s", got)
	}
	for request, want := range map[string]string{
		"GET /v1/acl/templated-policy/name/builtin/node":     `node \"{{.Name}}\" { policy = \"write\" }`,
		"GET /v1/acl/templated-policy/name/zz":               "Invalid templated policy Name: zz",
		"POST /v1/acl/templated-policy/preview/builtin/node": `"Rules":"node \"api\" { policy = \"write\" }`,
		"POST /v1/acl/templated-policy/preview/builtin/dns":  "takes no name",
	} {
		if w := g.ask(root, request, `{"Name": "api"}`); !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: got %s, want %s", request, w.Body, want)
		}
	}
}

// If a token is deleted while its blocking query waits, the query returns no data.
func TestWaitingReadersAreJudgedAgain(t *testing.T) {
	g := newGuarded(t)
	secret := g.grant(acl.Rule{Resource: acl.Service, Name: "web", Access: acl.Read})
	hash := g.ask(secret, "GET /v1/agent/service/web-1", "").Header().Get("X-Consul-Contenthash")
	g.local.changed = func() <-chan struct{} { // the handler calls this after its first ACL check
		g.must(&acl.DeleteToken{Accessor: secret})
		g.local.changed = nil
		return nil
	}
	if w := g.ask(secret, "GET /v1/agent/service/web-1?wait=1ms&hash="+hash, ""); w.Code != 403 || w.Body.String() != "ACL not found" {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

// A stream ends within a second after its client loses the permission to read it.
func TestStreamsEndWithTheirRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGuarded(t)
		secret := g.grant(acl.Rule{Resource: acl.Agent, Name: "n1", Access: acl.Read})
		g.measure.follow = func(ctx context.Context, _ func(apitype.Metrics) error) { <-ctx.Done() }
		done := make(chan struct{})
		go func() { g.ask(secret, "GET /v1/agent/metrics/stream", ""); close(done) }()
		time.Sleep(time.Minute)
		select {
		case <-done:
			t.Fatal("the stream ended although it is allowed")
		default:
		}
		g.must(&acl.DeleteToken{Accessor: secret})
		began := time.Now()
		if <-done; time.Since(began) > time.Second {
			t.Errorf("the stream went on for %s", time.Since(began))
		}
	})
}

func TestProfilesNeedARight(t *testing.T) {
	g := newGuarded(t)
	for token, want := range map[string]int{"": 403, root: 200, g.grant(acl.Rule{Resource: acl.Operator, Access: acl.Read}): 200} {
		if w := g.ask(token, "GET /debug/pprof/goroutine", ""); w.Code != want {
			t.Errorf("with %q: got %d, want %d", token, w.Code, want)
		}
	}
}

func TestACLWarningHeader(t *testing.T) {
	g := newGuarded(t)
	for _, c := range []struct{ request, body, want string }{
		{"PUT /v1/acl/policy", `{"Name": "p", "Rules": "oprator = \"deny\""}`, `"oprator" (line 1:1) is ignored`},
		{"GET /v1/acl/policy/name/p", "", `"oprator" (line 1:1) is ignored`},
		{"PUT /v1/acl/auth-method", `{"Name": "m", "Type": "jwt", "Config": {"JWKSURL": "http://ci.example"}}`, "without TLS"},
	} {
		if w := g.ask(root, c.request, c.body); w.Code != 200 || !strings.Contains(w.Header().Get(warningHeader), c.want) {
			t.Errorf("%s: got %d %v", c.request, w.Code, w.Header())
		}
	}
}

func TestStrictPolicyWriteRefusesIgnoredRules(t *testing.T) {
	g := newGuarded(t)
	if w := g.ask(root, "PUT /v1/acl/policy?strict", `{"Name": "p", "Rules": "oprator = \"deny\""}`); w.Code != 400 || !strings.Contains(w.Body.String(), `"oprator" (line 1:1) is ignored`) {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
	g.ok("PUT /v1/acl/policy?strict", `{"Name": "p", "Rules": "operator = \"deny\""}`) // the name is still free
}

func TestDeniedTokenWritesNameACLWrite(t *testing.T) {
	g := newGuarded(t)
	for request, body := range map[string]string{"PUT /v1/acl/token/" + someID + "/clone": "{}", "PUT /v1/acl/token": `{"Policies": [{"Name": "some"}]}`} {
		if w := g.ask("some", request, body); w.Code != 403 || !strings.Contains(w.Body.String(), "'acl:write'") {
			t.Errorf("%s: got %d %s", request, w.Code, w.Body)
		}
	}
}

package migratecmd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/health/migration"
	"github.com/muster-sd/muster/internal/testenv"
)

// recording is a response of Consul 1.21.4 to a GET request. All data and secrets are made up.
type recording struct {
	Token, Path string
	Status      int
	Headers     map[string]string
	Body        json.RawMessage
}

// recordings returns the responses that were recorded with the given token, by route. For other
// routes, it uses the responses recorded with the management token.
func recordings(t *testing.T, token string) map[string]recording {
	text, err := os.ReadFile("testdata/consul-1.21.json")
	if err != nil {
		t.Fatal(err)
	}
	byRoute := map[string]recording{"operator/keyring?local-only": {Status: 200, Body: []byte(`[{"Keys":{"other":1}}]`)}}
	for _, r := range clitest.DecodeJSON[[]recording](t, string(text)) {
		if route := strings.TrimPrefix(r.Path, "/v1/"); r.Token == token || r.Token == "management" && byRoute[route].Status == 0 {
			byRoute[route] = r
		}
	}
	return byRoute
}

// replay serves recordings. replace holds pairs of old and new texts for their headers and bodies.
func replay(t *testing.T, byRoute map[string]recording, replace ...string) string {
	replacer := strings.NewReplacer(replace...)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		route, query := strings.TrimPrefix(r.URL.Path, "/v1/"), r.URL.Query()
		if r.Method != http.MethodGet || !query.Has("consistent") && route != "agent/members" {
			t.Errorf("Consul received %s %s", r.Method, r.URL)
		}
		query.Del("consistent")
		for name := range query {
			route += "?" + name
		}
		found, ok := byRoute[route]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("X-Consul-Default-Acl-Policy", replacer.Replace("deny"))
		for name, value := range found.Headers {
			w.Header().Set(name, replacer.Replace(value))
		}
		w.WriteHeader(found.Status)
		fmt.Fprint(w, replacer.Replace(strings.Trim(string(found.Body), `"`)))
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// content returns the objects of a response without the fields that a migration does not keep.
func content(t *testing.T, text string) []map[string]any {
	if !strings.HasPrefix(text, "[") {
		text = "[" + text + "]"
	}
	var objects []map[string]any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&objects); err != nil {
		t.Fatal(err)
	}
	var strip func(any)
	strip = func(value any) {
		switch v := value.(type) {
		case map[string]any:
			for _, field := range []string{"CreateIndex", "ModifyIndex", "Hash", "Session", "TemplateID", migration.Mirror} {
				delete(v, field)
			}
			for _, child := range v {
				strip(child)
			}
		case []any:
			for _, child := range v {
				strip(child)
			}
		}
	}
	for _, o := range objects {
		strip(o)
	}
	return objects
}

func TestRecordedConsul(t *testing.T) {
	t.Parallel()
	recorded, target := recordings(t, "management"), startAgent(t, "new", withDNSToken, encrypted)
	p := newPair(t, replay(t, recorded), target.HTTP)
	planned := p.expect("-dry-run", 0, "create key app//double\n", "create key /leading\n", "create node host1\n", "create policy app\n",
		"update token 00000000-0000-0000-0000-000000000002", "skip auth-method aws (", "skip query with-session (", "skip session ",
		"skip config-entry service-defaults/web (", "skip autopilot ", "!made-up")
	call(t, target, "GET operator/migration", 200, `"State":"none"`, `"HandedOver":[]`)
	if applied := p.expect("", 0); applied != planned {
		t.Errorf("the pass printed\n%s\nbut the dry run\n%s", applied, planned)
	}
	p.expect("-verify", 0, unchanged)
	call(t, target, "GET operator/migration", 200, `"State":"copying"`, `"LastPass":"2`)

	// Muster now responds as Consul did, apart from skipped queries and the renamed check.
	for _, route := range []string{"kv/?recurse", "acl/tokens", "acl/token/self", "acl/roles", "acl/binding-rules", "query",
		"acl/auth-method/ci", "acl/auth-method/k8s", "acl/policy/0888b1d7-1472-0667-46fe-cd4907ce0f95", "acl/policy/dc81bd1e-ba94-61c2-6d77-6ad2a0e13938",
		"catalog/node-services/host1", "health/service/db", "health/service/api", "health/state/any"} {
		got := content(t, call(t, target, "GET "+route, 200))
		for _, want := range content(t, strings.ReplaceAll(string(recorded[route].Body), "serfHealth", migration.Mirror)) {
			skipped := route == "query" && (want["Name"] == "" || want["Name"] == "with-session")
			if slices.ContainsFunc(got, func(o map[string]any) bool { return reflect.DeepEqual(o, want) }) == skipped {
				t.Errorf("%s: got %v\nwant %v (skipped: %t)", route, got, want, skipped)
			}
		}
	}
	call(t, target, "GET kv/app/leader", 200, "!Session", `"ModifyIndex":10000000`)
	call(t, target, "GET catalog/service/consul", 200, "!consul-server")
	call(t, target, "GET health/service/consul?index=1000000069&wait=10m", 200) // an unchanged result is above the floor too

	const app, login = "a084442c-0259-a847-15b2-05c62bb3215c", "393b0a75-7df4-d15e-eba2-59ea92c2ce38"
	for _, request := range []string{
		"PUT kv/new", "PUT kv/new?cas=0", "DELETE kv/app/config", "DELETE kv/app/config?cas=1", "DELETE kv/?recurse",
		"PUT kv/app/leader?acquire=" + created(t, target, "PUT session/create"), `PUT txn [{"KV":{"Verb":"delete-tree","Key":"app/"}}]`,
		"DELETE acl/policy/" + app, "PUT acl/policy/" + app + ` {"Name":"x"}`, "DELETE acl/role/4afce198-80e1-cc9b-93f1-6488bba8713e",
		"DELETE acl/token/87d47874-6515-2f46-c669-8077db4518c5", "PUT acl/token/00000000-0000-0000-0000-000000000002 {}", "POST acl/logout?token=" + login,
		"DELETE acl/auth-method/ci", "DELETE acl/binding-rule/b2055480-ac59-f62e-be07-ba91b0510c89", "DELETE query/4122514a-3d0b-1368-d2dc-75bf706e462f",
	} {
		call(t, target, request, 409, "muster migrate")
	}
	own := created(t, target, `PUT acl/token {"Policies":[{"Name":"app"}]}`)
	p.expect("", 0, unchanged)
	call(t, target, "DELETE acl/token/"+own, 200)

	p.expect("-handover=app/", 1, "app/leader (locked in Consul)")
	p.expect("-finish", 1, "app/leader", "host1 (a live client")
	p.expect("-finish -force -from=unix:///nowhere", 0)
	call(t, target, "GET health/service/web", 200, "host1")
	call(t, target, "PUT kv/new", 200)
	call(t, target, "DELETE acl/policy/"+app, 200)
	for _, flags := range []string{"", "-follow", "-dry-run", "-finish -force"} {
		p.expect(flags, 1, "the migration is finished")
	}
}

func TestBadSourceChangesNothing(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	recorded, target := recordings(t, "management"), startAgent(t, "new", withDNSToken, encrypted)
	p := newPair(t, replay(t, recorded), target.HTTP)
	p.expect("", 0)
	with := func(route string, r recording) string {
		all := recordings(t, "management")
		all[route] = r
		return replay(t, all)
	}
	emptied := recordings(t, "management")
	emptied["kv/?recurse"] = recordings(t, "none")["kv/?recurse"]
	for _, c := range []struct{ from, want string }{
		{replay(t, recordings(t, "read-only")), "lacks rights: the secrets of tokens are hidden"},
		{replay(t, recordings(t, "management-with-deny")), "lacks rights: ACLs filtered"},
		{replay(t, recordings(t, "management-with-deny"), "1.21.4", "1.7.3"), "lacks rights: before Consul 1.21"},
		{replay(t, recordings(t, "app")), "lacks rights: GET /v1/acl/tokens returned 403"},
		{replay(t, recordings(t, "none")), "lacks rights"},
		{replay(t, emptied) + " -from-token-file=" + os.DevNull, "no token was given"},
		{replay(t, emptied, "621c6353", "00000000"), "shares no server ID"},
		{replay(t, emptied, "70", "10"), "index decreased from 70"},
		{with("kv/?recurse", recording{Status: 404}), "returned 404"},
		{with("kv/?recurse", recording{Status: 404, Headers: recordings(t, "app")["kv/?recurse"].Headers}), "ACLs filtered"},
		{with("kv/?recurse", recording{Status: 200, Body: recorded["kv/?recurse"].Body[:200]}), "unexpected EOF"},
		{with("kv/?recurse", recording{Status: 200, Body: []byte(`[{"Value":"` + management + `"}]`)}), "unexpected JSON value"},
		{with("health/service/db", recording{Status: 500, Body: []byte("No cluster leader")}), "No cluster leader"},
		{with("catalog/nodes", recording{Status: 200, Body: []byte("[]")}), "is empty"},
		{with(routeMethods, recording{Status: 500, Body: []byte("Token replication is required for auth methods to function")}), "enable_token_replication"},
		{replay(t, nil), "-from does not point to a Consul agent"},
		{"unix:///nowhere", "cannot reach Consul"},
	} {
		p.expect("-from="+c.from, 1, c.want)
	}
	p.expect("-verify", 0, unchanged)
	overtaken := recorded["query"]
	overtaken.Headers = map[string]string{"X-Consul-Index": "2000000000"}
	p.expect("-dry-run -from="+with("query", overtaken), 0, "conflict index floor")
	// The rules and tokens of an unsupported auth method are skipped with it, as are mesh instances.
	p.expect("-from="+replay(t, recorded, `"AuthMethod":"ci"`, `"AuthMethod":"aws"`, `"ID":"db1"`, `"ID":"db1","Kind":"connect-proxy"`), 0,
		"skip token c23510d8", "skip binding-rule b2055480", "skip instance ext-db/db1")
}

func TestFirstPassRefusals(t *testing.T) {
	t.Parallel()
	recorded, target := recordings(t, "management"), startAgent(t, "new", withACLs, encrypted, `limits { kv_max_value_size = 20 }`)
	p := newPair(t, replay(t, recorded), target.HTTP)
	for _, c := range []struct{ old, new, want string }{
		{"dc1", "dc9", "setting datacenter"},
		{`"acls":"1"`, `"acls":"0"`, "acl.enabled"},
		{"deny", "allow", "default_policy"},
		{"other", gossipKey, "encrypt"},
		{"ext-bare", "NEW", "node NEW (both sides"},
		{"b2Rk", strings.Repeat("b2Rk", 7), "21 bytes, but Muster's limits.kv_max_value_size is 20"},
		{"5432", "70000", "instance ext-db/db1"},
	} {
		p.expect("-from="+replay(t, recorded, c.old, c.new), 1, c.want)
	}
	p.expect("-http-addr="+replay(t, recorded), 1, "-http-addr")
	p.expect("-from="+target.HTTP, 1, "the same cluster")
	p.expect("-token=anonymous", 1, "the Muster token lacks rights")
	p.expect("-finish -force", 1, "no migration is in progress")
	created(t, target, `PUT acl/policy {"Name":"app"}`)
	p.expect("", 1, "policy app (Muster has its own")
	created(t, target, `POST query {"Name":"mine","Service":{"Service":"web"}}`)
	call(t, target, "PUT kv/mine", 200)
	p.expect("-follow", 1, "not empty", "key mine", "query mine")
	call(t, target, "GET operator/migration", 200, `"State":"none"`)

	plain := replay(t, recorded, `"acls":"1"`, `"acls":"0"`, `"other":1`, "")
	newPair(t, plain, startAgent(t, "plain").HTTP).expect("", 1, "neither", "encrypt")
}

func TestFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"":                              "-from is required",
		"-follow -verify":               "-verify and -follow cannot be combined",
		"-undo":                         "-undo requires -handover",
		"-force":                        "-force requires -finish",
		"-handover=":                    "the prefix has 0 bytes",
		"-handover=a -handover=b":       "one prefix at a time",
		"-from=x -from-token-file=/a/b": "cannot read the token file",
	} {
		runLine(strings.Fields(flags)...).Check(t, clitest.Want{Code: 1, Err: want})
	}
}

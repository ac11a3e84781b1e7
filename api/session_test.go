package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
)

// create creates a session through the API and returns its ID.
func (g *guarded) create(body string) string {
	g.t.Helper()
	var created struct{ ID string }
	if err := json.Unmarshal([]byte(g.ok("PUT /v1/session/create", body)), &created); err != nil || created.ID == "" {
		g.t.Fatalf("created %+v, %v", created, err)
	}
	return created.ID
}

// TestSessionsAsTheyWereAskedFor creates sessions, and checks that reading them returns the
// requested settings.
func TestSessionsAsTheyWereAskedFor(t *testing.T) {
	g := newGuarded(t)
	g.ok("PUT /v1/catalog/register", `{"Node": "n1", "Address": "10.0.0.1", "Check": {"CheckID": "serfHealth", "Status": "passing"}}`)
	for _, c := range []struct{ name, body, want string }{
		{"nothing", "", `"Name":"","Node":"n1","LockDelay":15000000000,"Behavior":"release","TTL":"","NodeChecks":["serfHealth"],"ServiceChecks":null`},
		{"everything", `{"Name": "x", "Node": "n1", "LockDelay": "5s", "Behavior": "delete", "TTL": "45s", "NodeChecks": ["of-node"], "ServiceChecks": [{"ID": "of-web"}]}`,
			`"Name":"x","Node":"n1","LockDelay":5000000000,"Behavior":"delete","TTL":"45s","NodeChecks":["of-node"],"ServiceChecks":[{"ID":"of-web","Namespace":""}]`},
		{"no checks", `{"NodeChecks": []}`, `"NodeChecks":[],`},
		{"null for the checks", `{"NodeChecks": null}`, `"NodeChecks":null,`},
		{"checks by their old name", `{"Checks": ["of-node"]}`, `"Checks":["of-node"],"NodeChecks":["serfHealth"]`},
		{"no checks by their old name", `{"Checks": []}`, `"TTL":"","NodeChecks":[]`},
		{"a lock delay in seconds", `{"LockDelay": 20}`, `"LockDelay":20000000000,`},
		{"a lock delay in nanoseconds", `{"LockDelay": 20000000000}`, `"LockDelay":20000000000,`},
		{"a lock delay of null", `{"LockDelay": null}`, `"LockDelay":15000000000,`},
		{"names in other case, and one that nobody knows", `{"ttl": "15s", "colour": "green"}`, `"TTL":"15s"`},
	} {
		id := g.create(c.body)
		got := g.ok("GET /v1/session/info/"+id, "")
		if !strings.HasPrefix(got, `[{"ID":"`+id+`"`) || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
		if renewed := g.ok("PUT /v1/session/renew/"+id, ""); renewed != got {
			t.Errorf("%s: renewed as %s, read as %s", c.name, renewed, got)
		}
		for _, list := range []string{"GET /v1/session/list", "GET /v1/session/node/N1"} {
			if all := g.ok(list, ""); !strings.Contains(all, strings.Trim(got, "[]")) {
				t.Errorf("%s: %s answers %s", c.name, list, all)
			}
		}
		g.ok("PUT /v1/session/destroy/"+id, "")
		if got := g.ok("GET /v1/session/info/"+id, ""); got != "[]" {
			t.Errorf("%s: after its end it is %s", c.name, got)
		}
	}
}

// TestRefusedSessions checks the error messages for invalid session requests.
func TestRefusedSessions(t *testing.T) {
	g := newGuarded(t)
	g.ok("PUT /v1/catalog/register", `{"Node": "n1", "Address": "10.0.0.1", "Check": {"CheckID": "down", "Status": "critical"}}`)
	for _, c := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"PUT /v1/session/create", `{"TTL": "5s"}`, 500, "Invalid Session TTL '5000000000', must be between [10s=24h0m0s]"},
		{"PUT /v1/session/create", `{"TTL": "86401s"}`, 500, "Invalid Session TTL '86401000000000', must be between [10s=24h0m0s]"},
		{"PUT /v1/session/create", `{"TTL": "soon"}`, 500, `Session TTL 'soon' invalid: time: invalid duration "soon"`},
		{"PUT /v1/session/create", `{"Behavior": "zz"}`, 500, "Invalid Behavior setting 'zz'"},
		{"PUT /v1/session/create", `{"Node": "nobody"}`, 500, "apply failed: Missing node registration"},
		{"PUT /v1/session/create", "", 500, "apply failed: Missing check 'serfHealth' registration"},
		{"PUT /v1/session/create", `{"NodeChecks": ["down"]}`, 500, "apply failed: Check 'down' is in critical state"},
		{"PUT /v1/session/create", `{"ServiceChecks": [{"ID": "x"}], "NodeChecks": []}`, 500, "apply failed: Missing check 'x' registration"},
		{"PUT /v1/session/create", `{"Other": true, "LockDelay": true}`, 400, `Request decode failed: json: cannot unmarshal bool true into LockDelay: it must be an integer`},
		{"PUT /v1/session/create", `{"LockDelay": "soon"}`, 400, `Request decode failed: time: invalid duration "soon"`},
		{"PUT /v1/session/create", `{"Name": "` + strings.Repeat("x", 5000) + `"}`, 500, "Invalid session name of 5000 bytes: the limit is 4096"},
		{"PUT /v1/session/create", `{"NodeChecks": [` + strings.Repeat(`"x",`, 1024) + `"x"]}`, 500, "Invalid session with 1025 checks: the limit is 1024"},
		{"PUT /v1/session/destroy/", "", 400, "Missing session"},
		{"PUT /v1/session/renew/", "", 400, "Missing session"},
		{"GET /v1/session/info/", "", 400, "Missing session"},
		{"GET /v1/session/node/", "", 400, "Missing node name"},
		{"PUT /v1/session/renew/x", "", 404, "Session id 'x' not found"},
		{"PUT /v1/session/destroy/x", "", 200, "true"},
		{"PUT /v1/kv/a?acquire=x", "", 500, `raft apply failed: invalid session "x"`},
		{"PUT /v1/kv/a?acquire=", "", 500, "raft apply failed: missing session"},
		{"PUT /v1/kv/a?release=x", "", 200, "false"},
	} {
		if w := g.ask(root, c.request, c.body); w.Code != c.status || w.Body.String() != c.want {
			t.Errorf("%s %.80s: got %d %s, want %d %s", c.request, c.body, w.Code, w.Body, c.status, c.want)
		}
	}
}

// TestTheFenceIsToldWithTheLock passes a lock from one session to another, and checks the fencing
// token in each response.
func TestTheFenceIsToldWithTheLock(t *testing.T) {
	g := newGuarded(t)
	one, two := g.create(`{"NodeChecks": [], "LockDelay": "0s"}`), g.create(`{"NodeChecks": [], "LockDelay": "0s"}`)
	last := 0
	for _, c := range []struct {
		what, request string
		want          string
		fence         string // new, same, or none
	}{
		{"nobody holds it", "PUT /v1/kv/lock", "true", "none"},
		{"the first takes it", "PUT /v1/kv/lock?acquire=" + one, "true", "new"},
		{"the first takes it again", "PUT /v1/kv/lock?acquire=" + one + "&flags=7", "true", "same"},
		{"the second does not get it", "PUT /v1/kv/lock?acquire=" + two, "false", "none"},
		{"it is read", "GET /v1/kv/lock", "", "same"},
		{"it is read raw", "GET /v1/kv/lock?raw", "", "same"},
		{"it is listed", "GET /v1/kv/lock?recurse", "", "none"},
		{"anybody writes it", "PUT /v1/kv/lock", "true", "none"},
		{"the first still holds it", "GET /v1/kv/lock", "", "same"},
		{"the second gives back what it has not", "PUT /v1/kv/lock?release=" + two, "false", "none"},
		{"the first gives it back", "PUT /v1/kv/lock?release=" + one, "true", "none"},
		{"nobody holds it any more", "GET /v1/kv/lock", "", "none"},
		{"the second takes it", "PUT /v1/kv/lock?acquire=" + two, "true", "new"},
	} {
		w := g.ask(root, c.request, "")
		header := w.Header()["X-Muster-Fence"]
		fence := 0
		if len(header) > 0 {
			if _, err := fmt.Sscan(header[0], &fence); err != nil {
				t.Fatal(err)
			}
		}
		told := map[bool]string{true: "same", false: "new"}[fence == last]
		if fence == 0 {
			told = "none"
		}
		if w.Code != http.StatusOK || c.want != "" && w.Body.String() != c.want || told != c.fence || fence != 0 && fence < last {
			t.Errorf("%s: got %d %s with the fence %d after %d, want %s and %s", c.what, w.Code, w.Body, fence, last, c.want, c.fence)
		}
		last = max(last, fence)
	}
}

// TestWritesUnderAFence lets a former lock holder continue to write with its old fencing token
// after another session has acquired the lock.
func TestWritesUnderAFence(t *testing.T) {
	g := newGuarded(t)
	paused, next := g.create(`{"NodeChecks": [], "LockDelay": "0s"}`), g.create(`{"NodeChecks": []}`)
	fence := func(session string) string {
		w := g.ask(root, "PUT /v1/kv/lock?acquire="+session, "")
		if w.Code != http.StatusOK || w.Body.String() != "true" {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		return w.Header().Get("X-Muster-Fence")
	}
	first := fence(paused)
	hold := "lock=lock&fence=" + first
	try := func(when string, want string) {
		t.Helper()
		for _, request := range []string{
			"PUT /v1/kv/data/a?" + hold, "PUT /v1/kv/data/a?flags=7&" + hold, "PUT /v1/kv/data/new-" + want + "?cas=0&" + hold,
			"DELETE /v1/kv/data/a?" + hold, "DELETE /v1/kv/data/?recurse&" + hold, "DELETE /v1/kv/data/a?cas=1&" + hold,
		} {
			if w := g.ask(root, request, "x"); w.Code != http.StatusOK || w.Body.String() != want {
				t.Errorf("%s: %s: got %d %s, want %s", when, request, w.Code, w.Body, want)
			}
		}
	}
	try("while it holds the lock", "true")
	g.ok("PUT /v1/kv/data/a", "kept")
	g.ok("PUT /v1/session/destroy/"+paused, "")
	try("after it lost the lock", "false")
	second := fence(next)
	try("while another holds it", "false")
	if got := g.ok("GET /v1/kv/data/?recurse", ""); !strings.Contains(got, `"Key":"data/a","Flags":0,"Value":"a2VwdA=="`) || strings.Contains(got, "new") {
		t.Errorf("a write of the past was carried out: %s", got)
	}
	for _, c := range []struct{ key, fence, want string }{
		{"lock", second, ""},
		{"lock", first, `failed fence check for key \"lock\", its fencing token is ` + second + ", not " + first},
		{"data/a", first, `failed fence check for key \"data/a\", the key is not locked`},
		{"none", first, `failed fence check for key \"none\", the key is not locked`},
	} {
		check := fmt.Sprintf(`{"KV": {"Verb": "check-fence", "Key": %q, "Index": %s}}`, c.key, c.fence)
		for _, body := range []string{"[" + check + "]", "[" + check + `, {"KV": {"Verb": "set", "Key": "data/b"}}]`} {
			w := g.ask(root, "PUT /v1/txn", body)
			if want := map[bool]int{true: 200, false: 409}[c.want == ""]; w.Code != want || !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("%s: got %d %s, want %d %s", body, w.Code, w.Body, want, c.want)
			}
		}
	}
	for _, c := range []struct{ query, want string }{
		{"lock=lock", `Missing fence: pass the fencing token from the X-Muster-Fence header of the response that acquired the lock "lock"`},
		{"fence=7", "Missing lock: ?fence requires ?lock with the name of the locked key"},
		{"lock=&fence=7", "Missing lock: ?fence requires ?lock with the name of the locked key"},
		{"lock=lock&fence=", `Invalid fence "": it must be a positive number`},
		{"lock=lock&fence=0", `Invalid fence "0": it must be a positive number`},
		{"lock=lock&fence=-1", `Invalid fence "-1": it must be a positive number`},
	} {
		for _, method := range []string{"PUT", "DELETE"} {
			if w := g.ask(root, method+" /v1/kv/data/a?"+c.query, ""); w.Code != http.StatusBadRequest || w.Body.String() != c.want {
				t.Errorf("%s: got %d %s, want %s", c.query, w.Code, w.Body, c.want)
			}
		}
	}
}

// TestKeysThatLiveForATime writes keys with a TTL, and checks which later writes remove the TTL.
func TestKeysThatLiveForATime(t *testing.T) {
	g := newGuarded(t)
	session := g.create(`{"NodeChecks": []}`)
	g.ok("PUT /v1/kv/a?ttl=1h", "x")
	index := g.ask(root, "GET /v1/kv/a", "").Header().Get("X-Consul-Index")
	for _, c := range []struct{ what, request, body, ttl string }{
		{"written again", "PUT /v1/kv/a?ttl=90s", "x", "90"},
		{"with a fraction", "PUT /v1/kv/a?ttl=1500ms", "x", "2"},
		{"by cas", "PUT /v1/kv/a?ttl=24h&cas=" + index, "x", "86400"},
		{"for ever", "PUT /v1/kv/a", "x", ""},
		{"with flags", "PUT /v1/kv/a?ttl=10s&flags=7", "x", "10"},
		{"locked", "PUT /v1/kv/a?flags=7&acquire=" + session, "x", ""},
		{"while it is locked", "PUT /v1/kv/a?ttl=10s&flags=7", "x", "10"},
		{"locked again", "PUT /v1/kv/a?flags=7&acquire=" + session, "x", ""},
		{"in a transaction", "PUT /v1/txn", `[{"KV": {"Verb": "set", "Key": "a", "Value": "eA=="}}]`, ""},
	} {
		if w := g.ask(root, c.request, c.body); w.Code != http.StatusOK || w.Body.String() == "false" {
			t.Fatalf("%s: %d %s", c.what, w.Code, w.Body)
		}
		w := g.ask(root, "GET /v1/kv/a", "")
		if got := w.Header().Get("X-Muster-TTL"); got != c.ttl {
			t.Errorf("%s: lives for %q seconds, want %q", c.what, got, c.ttl)
		}
		if now := w.Header().Get("X-Consul-Index"); (now == index) != !strings.Contains(c.request, "flags") && c.what != "in a transaction" && c.what != "locked again" {
			t.Errorf("%s: the index went from %s to %s", c.what, index, now)
		}
		index = w.Header().Get("X-Consul-Index")
	}
	for query, want := range map[string]string{
		"ttl=999ms":                 `Invalid ttl "999ms": it must be a duration between 1s and 24h0m0s`,
		"ttl=25h":                   `Invalid ttl "25h": it must be a duration between 1s and 24h0m0s`,
		"ttl=30":                    `Invalid ttl "30": it must be a duration between 1s and 24h0m0s`,
		"ttl=":                      `Invalid ttl "": it must be a duration between 1s and 24h0m0s`,
		"ttl=5s&acquire=" + session: "Conflicting flags: acquire=" + session + "&ttl=5s\n",
		"ttl=5s&release=" + session: "Conflicting flags: release=" + session + "&ttl=5s\n",
	} {
		if w := g.ask(root, "PUT /v1/kv/b?"+query, ""); w.Code != http.StatusBadRequest || w.Body.String() != want {
			t.Errorf("%s: got %d %s, want %s", query, w.Code, w.Body, want)
		}
	}
}

// TestRefusedTransactions checks the error messages of transaction operations that fail because of
// a lock or a missing permission. Clients compare those messages.
func TestRefusedTransactions(t *testing.T) {
	g := newGuarded(t)
	holder, other, lost := g.create(`{"NodeChecks": []}`), g.create(`{"NodeChecks": []}`), g.create(`{"NodeChecks": [], "LockDelay": "1m"}`)
	for _, request := range []string{"/kv/held?acquire=" + holder, "/kv/lost?acquire=" + lost, "/session/destroy/" + lost} {
		if got := g.ok("PUT /v1"+request, ""); got != "true" {
			t.Fatalf("%s: %s", request, got)
		}
	}
	reader := g.grant(acl.Rule{Resource: acl.Key, Prefix: true, Access: acl.Read})
	for _, c := range []struct{ token, op, want string }{
		{root, `"Verb": "lock", "Key": "held", "Session": "` + other + `"`, `failed to lock key "held", lock is already held`},
		{root, `"Verb": "lock", "Key": "lost", "Session": "` + other + `"`, `failed to lock key "lost" due to lock delay, which ends in `},
		{root, `"Verb": "lock", "Key": "lost", "Session": "` + lost + `"`, `invalid session "` + lost + `"`},
		{root, `"Verb": "unlock", "Key": "held", "Session": "` + other + `"`, `failed to unlock key "held", lock isn't held, or is held by another session`},
		{root, `"Verb": "check-session", "Key": "held", "Session": "` + other + `"`, `failed session check for key "held", current session "` + holder + `" != "` + other + `"`},
		{reader, `"Verb": "set", "Key": "held"`, `Permission denied: token with AccessorID '` + reader + `' lacks permission 'key:write' on "held"`},
		{reader, `"Verb": "delete-tree", "Key": "he"`, `Permission denied: token with AccessorID '` + reader + `' lacks permission 'key:write' on "he"`},
	} {
		w := g.ask(c.token, "PUT /v1/txn", `[{}, {"KV": {`+c.op+`}}]`)
		var got txnResponse
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != http.StatusConflict || len(got.Errors) != 1 || got.Errors[0].OpIndex != 1 || !strings.HasPrefix(got.Errors[0].What, c.want) {
			t.Errorf("%s: got %d %s, want %s", c.op, w.Code, w.Body, c.want)
		}
	}
}

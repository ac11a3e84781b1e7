package kvcmd

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// dirOf creates a directory with the files of a list such as "a=1 b/c=2".
func dirOf(t *testing.T, list string) string {
	t.Helper()
	dir := t.TempDir()
	if _, err := writeDir(dir, storedOf(list)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func kvAt(address string, args ...string) clitest.Result {
	return runLine("", append([]string{"kv", args[0], "-http-addr=" + address}, args[1:]...)...)
}

func pairOf(t *testing.T, a *agenttest.Agent, key string) api.KVPair {
	t.Helper()
	var pairs []api.KVPair
	if err := a.GetJSON(t.Context(), "/v1/kv/"+key, &pairs); err != nil {
		t.Fatal(err)
	}
	return pairs[0]
}

func newSession(t *testing.T, a *agenttest.Agent) string {
	t.Helper()
	_, body, err := a.Do(t.Context(), http.MethodPut, "/v1/session/create", strings.NewReader(`{"NodeChecks":[]}`))
	if err != nil {
		t.Fatal(err)
	}
	return clitest.DecodeJSON[struct{ ID string }](t, body).ID
}

// proxyTo returns the address of a proxy for an agent. The proxy lets batch handle the writes of
// batches, which batch can pass on by calling forward.
func proxyTo(t *testing.T, a *agenttest.Agent, batch func(w http.ResponseWriter, forward func(http.ResponseWriter))) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.HTTP})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/v1/kv-batch/") {
			batch(w, func(w http.ResponseWriter) { proxy.ServeHTTP(w, r) })
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestSync(t *testing.T) {
	a := agenttest.Start(t)
	for _, key := range []string{"apple/x", "app/same", "app/changed?flags=3", "app/gone"} {
		a.Put(t, "/v1/kv/"+key, "old")
	}
	same, before := pairOf(t, a, "app/same").ModifyIndex, pairOf(t, a, "app/gone").ModifyIndex
	dir := dirOf(t, "same=old changed=secret d/new=")
	controlDir := filepath.Dir(clitest.WriteFile(t, "a\u200b", ""))
	kvAt(a.HTTP, "sync", "-dry-run", dir, "app").Check(t, clitest.Want{Out: clitest.Lines("change app/changed", "add    app/d/new", "keep   app/gone (no file)",
		"Dry run: 1 to add, 1 to change, 0 to delete, 1 unchanged.", fmt.Sprint("Index: ", before))})
	for args, want := range map[[3]string]string{
		{"-check-index=1", dir, "app"}:            fmt.Sprintf("its index is now %d instead of 1", before),
		{"-check-index=0", dir, "app"}:            "must be a positive integer",
		{"-delete", dirOf(t, ""), "app"}:          "has no files",
		{"-diff", dir + "/absent", "a"}:           "cannot read the directory",
		{"-delete", dir, ""}:                      "must not be empty",
		{"-delete", dir, "/"}:                     "cannot be combined",
		{"-delete", dir, "/app"}:                  `did you mean "app"?`,
		{"-delete", dir + "/same", "a"}:           "is not a directory",
		{"-delete", dirOf(t, "other=1"), "app"}:   "none of the stored keys has a file, so -delete would delete 3 of them",
		{"-exclude=app/gone", dir, "app"}:         `did you mean -exclude="/gone"?`,
		{"-exclude=", dir, "app"}:                 "is empty",
		{"-exclude=[", dir, "app"}:                "syntax error",
		{"-exclude=a\r", dir, "app"}:              "not printable",
		{"-exclude=" + dir + "/gone", dir, "app"}: `did you mean -exclude="/gone"?`,
		{"-diff", controlDir, "app"}:              "not printable",
	} {
		kvAt(a.HTTP, "sync", args[0], args[1], args[2]).Check(t, clitest.Want{Err: want, Code: 1})
	}

	got := kvAt(a.HTTP, "sync", "-delete", "-diff", "-format=json", fmt.Sprint("-check-index=", before), dir, "app")
	report, changed := clitest.DecodeJSON[syncReport](t, got.Out), pairOf(t, a, "app/changed")
	if report.Index != changed.ModifyIndex || report.Deleted != 1 || !strings.HasSuffix(report.Keys[0].Diff, "-old\n+secret\n") {
		t.Errorf("the key has the index %d, and the report is %s", changed.ModifyIndex, got.Out)
	}
	if changed.Flags != 3 || pairOf(t, a, "app/same").ModifyIndex != same {
		t.Errorf("the changed key has the flags %d, or the unchanged key has a new index", changed.Flags)
	}
	kvAt(a.HTTP, "get", "-recurse", "app").Check(t, clitest.Want{Out: "app/changed:secret\napp/d/new:\napp/same:old\napple/x:old\n"})
	kvAt(a.HTTP, "sync", "-delete", dir, "app/").Check(t, clitest.Want{Out: fmt.Sprintf("Synced: 0 added, 0 changed, 0 deleted, 3 unchanged.\nIndex: %d\n", report.Index)})
}

func TestSyncOfAnEmptyPrefixIgnoresChangesElsewhere(t *testing.T) {
	a, dir := agenttest.Start(t), dirOf(t, "a=1")
	a.Put(t, "/v1/kv/other", "1")
	index := clitest.DecodeJSON[syncReport](t, kvAt(a.HTTP, "sync", "-dry-run", "-format=json", dir, "p").Out).Index
	kvAt(a.HTTP, "delete", "-recurse", "") // raises the index of a list of any empty prefix
	if got := kvAt(a.HTTP, "sync", fmt.Sprint("-check-index=", index), dir, "p"); got.Code != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestSyncOverwritesNoChangeAfterItsRead(t *testing.T) {
	a := agenttest.Start(t)
	for i, c := range []struct{ name, flag, key, err string }{
		{"a changed key", "-diff", "changed", "index is stale"},
		{"a created key", "-diff", "new", "index is stale"},
		{"a locked key", "-diff", "changed?acquire=" + newSession(t, a), "index is stale"},
		{"a key that was equal to its file", "-diff", "same", "failed index check"},
		{"a key without a file", "-diff", "other", ""},
		{"a key without a file, with -delete", "-delete", "other", "has changed"},
	} {
		prefix := fmt.Sprint("p", i, "/")
		a.Put(t, "/v1/kv/"+prefix+"changed", "1")
		a.Put(t, "/v1/kv/"+prefix+"same", "1")
		proxy := proxyTo(t, a, func(w http.ResponseWriter, forward func(http.ResponseWriter)) {
			if _, _, err := a.Do(t.Context(), http.MethodPut, "/v1/kv/"+prefix+c.key, strings.NewReader("theirs")); err != nil {
				t.Error(err)
			}
			forward(w)
		})
		got := kvAt(proxy, "sync", c.flag, dirOf(t, "changed=ours new=ours same=1"), prefix)
		written := strings.Contains(kvAt(a.HTTP, "get", "-recurse", prefix).Out, "ours")
		if succeeds := c.err == ""; (got.Code == 0) != succeeds || written != succeeds || !strings.Contains(got.Err, c.err) {
			t.Errorf("%s: written: %t; got %+v", c.name, written, got)
		}
	}
}

func TestSyncWithoutAResponse(t *testing.T) {
	a, dir := agenttest.Start(t), dirOf(t, "a=1")
	lostRequest := proxyTo(t, a, func(http.ResponseWriter, func(http.ResponseWriter)) { panic(http.ErrAbortHandler) })
	kvAt(lostRequest, "sync", dir, "p").Check(t, clitest.Want{Err: "the outcome is unknown", Code: 1})
	lostResponse := proxyTo(t, a, func(_ http.ResponseWriter, forward func(http.ResponseWriter)) {
		forward(httptest.NewRecorder())
		panic(http.ErrAbortHandler)
	})
	got := kvAt(lostResponse, "sync", dir, "p")
	got.Check(t, clitest.Want{Out: fmt.Sprintf("add    p/a\nSynced: 1 added, 0 changed, 0 deleted, 0 unchanged.\nIndex: %d\n", pairOf(t, a, "p/a").ModifyIndex)})
}

func TestSyncRefusesWithoutWriting(t *testing.T) {
	const limits, list = "GET /v1/kv-batch/p/", "GET /v1/kv/p/?recurse=&show-ttl="
	readable := func(yes bool) clitest.Response {
		return clitest.Response{Body: fmt.Sprintf(`{"MaxOperations":9,"MaxBytes":9,"MaxValueBytes":9,"Readable":%t}`, yes)}
	}
	for _, c := range []struct {
		responses map[string]clitest.Response
		want      string
	}{
		{map[string]clitest.Response{limits: readable(false), list: {Body: "[]"}}, "key:read for the whole prefix"},
		{map[string]clitest.Response{limits: readable(true), list: {Body: "[]", Header: http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}}}}, "key:read for the whole prefix"},
	} {
		stub := clitest.NewAgent(t, c.responses)
		kvAt(stub.Address(), "sync", "-delete", "-stale", dirOf(t, "a=1"), "p").Check(t, clitest.Want{Err: c.want, Code: 1})
		if line := stub.Last(t).Line; !strings.HasPrefix(line, "GET") {
			t.Errorf("the agent received %s", line)
		}
	}
}

func TestExportToADirectory(t *testing.T) {
	a := agenttest.Start(t)
	a.Put(t, "/v1/kv/app/", "")
	a.Put(t, "/v1/kv/app/a/with%20space", "1")
	a.Put(t, "/v1/kv/apple", "1")
	dir := filepath.Join(t.TempDir(), "new")
	kvAt(a.HTTP, "export", "-dir="+dir, "app").Check(t, clitest.Want{Out: "Exported 1 of 2 keys to " + dir + "\n", Err: `"app/" cannot be a file: the name ends with a slash`})
	kvAt(a.HTTP, "export", "-dir="+dir, "app").Check(t, clitest.Want{Err: `must be new or empty, but contains "a"`, Code: 1})
	a.Put(t, "/v1/kv/app/a", "1")
	dir = t.TempDir()
	kvAt(a.HTTP, "export", "-dir="+dir, "app").Check(t, clitest.Want{Out: "Exported 1 of 3 keys to " + dir + "\n", Err: `"app/a" cannot be a file`, Code: 1})
	if got := kvAt(a.HTTP, "sync", "-delete", "-exclude=/a", "-exclude=!/a/", dir, "app"); !strings.Contains(got.Out, "0 deleted, 1 unchanged") {
		t.Errorf("the sync that excludes only the key: %+v", got)
	}
	if got := kvAt(a.HTTP, "sync", "-delete", dir, "app"); !strings.Contains(got.Out, "0 added, 0 changed, 1 deleted, 1 unchanged") {
		t.Errorf("the sync of the export: %+v", got)
	}
}

func TestImportInBatches(t *testing.T) {
	a := agenttest.Start(t, agenttest.HCL(`http_config { block_endpoints = ["/v1/kv/blocked"] }`))
	var batches atomic.Int32
	proxy := proxyTo(t, a, func(w http.ResponseWriter, forward func(http.ResponseWriter)) { batches.Add(1); forward(w) })
	var entries, out strings.Builder
	for i := range 2*importBatchKeys + 2 {
		fmt.Fprintf(&entries, `{"key":"k%d","flags":3,"value":"b25l"},`, i)
		fmt.Fprintf(&out, "Imported: k%d\n", i)
	}
	kvAt(proxy, "import", "["+entries.String()+`{"key":"blocked"},{"key":"later"}]`).Check(t,
		clitest.Want{Out: out.String(), Err: `entry 2003 of the argument: cannot write the key "blocked"`, Code: 1})
	if pair := pairOf(t, a, "k1500"); batches.Load() != 3 || pair.Flags != 3 || string(pair.Value) != "one" {
		t.Errorf("%d batches have stored %+v", batches.Load(), pair)
	}
	batches.Store(0)
	large := fmt.Sprintf(`{"key":"large","value":%q},`, strings.Repeat("A", importBatchBytes))
	if got := kvAt(proxy, "import", "["+strings.Repeat(large, 4)+`{"key":"small"}]`); got.Code != 0 || batches.Load() != 2 {
		t.Errorf("%d batches for four large values, want 2: %s", batches.Load(), got.Err)
	}
	kvAt(a.HTTP, "get", "later").Check(t, clitest.Want{Err: "later", Code: 1})
	kvAt(a.HTTP, "import", `[{"key":"k0","vaule":"b25l"}]`).Check(t, clitest.Want{Err: `has no field "value", but has the unknown field "vaule"`, Code: 1})
	kvAt(a.HTTP, "import", `[{"Key":"k0","Value":null,"LockIndex":0}]`).Check(t, clitest.Want{Out: "Imported: k0\n"})
}

// A proxy that forwards only known paths can respond to a batch in any way.
func TestImportThroughAProxyWithoutBatches(t *testing.T) {
	a := agenttest.Start(t)
	agent := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.HTTP})
	agent.Transport = &http.Transport{DisableKeepAlives: true}
	const hangUp = 0
	for _, status := range []int{http.StatusOK, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusServiceUnavailable, hangUp} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case strings.HasPrefix(r.URL.Path, "/v1/kv/"):
				agent.ServeHTTP(w, r)
			case status == hangUp:
				panic(http.ErrAbortHandler)
			default:
				http.Error(w, "{}", status)
			}
		}))
		t.Cleanup(proxy.Close)
		got := kvAt(proxy.URL, "import", fmt.Sprint("-prefix=", status), `[{"key":"a"},{"key":"b"}]`)
		if keys := kvAt(a.HTTP, "get", "-keys", fmt.Sprint(status, "/")).Out; got.Code != 0 || keys != fmt.Sprintf("%d/a\n%[1]d/b\n", status) {
			t.Errorf("status %d: the keys are %q after %+v", status, keys, got)
		}
	}
}

func TestDiffOfAPrefix(t *testing.T) {
	a := agenttest.Start(t)
	a.Put(t, "/v1/kv/p/same", "1")
	a.Put(t, "/v1/kv/p/gone", "1")
	index := pairOf(t, a, "p/gone").ModifyIndex
	from := fmt.Sprint("-from=", index)
	kvAt(a.HTTP, "diff", from, "p/").Check(t, clitest.Want{Out: "The values under p/ are unchanged.\n"})
	kvAt(a.HTTP, "delete", "p/gone")
	kvAt(a.HTTP, "diff", from, "p/").Check(t, clitest.Want{Out: fmt.Sprintf("--- p/gone (index %d)\n+++ p/gone (absent)\n@@ -1,1 +0,0 @@\n-1\n", index)})
	kvAt(a.HTTP, "diff", from, "p").Check(t, clitest.Want{Err: "exists in neither version", Code: 1})
	kvAt(a.HTTP, "diff", "p/").Check(t, clitest.Want{Err: "specify the older version with -from", Code: 1})
}

func TestHistorySaysWhereItBegins(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/a?history=": {Body: "[]", Header: http.Header{"X-Muster-History-From": {"40"}}}})
	kvAt(stub.Address(), "history", "a").Check(t, clitest.Want{Err: "begins at index 40", Code: 1})
	kvAt(stub.Address(), "history", "-format=json", "a").Check(t, clitest.Want{Out: "[]\n", Err: "begins at index 40"})
	kvAt(stub.Address(), "diff", "a").Check(t, clitest.Want{Err: "begins at index 40", Code: 1})
}

func TestSyncRemovesATTL(t *testing.T) {
	a, dir := agenttest.Start(t), dirOf(t, "a=1 lock=")
	a.Put(t, "/v1/kv/p/a?ttl=1h", "1")
	session := newSession(t, a)
	a.Put(t, "/v1/kv/p/lock?acquire="+session, "")
	warnings := clitest.Lines(`The key "p/a" has a TTL of 1h0m0s. The export has no TTL.`, `The key "p/lock" is locked by the session `+session+". The export has no lock.")
	for _, flag := range []string{"-stale", "-dir=" + t.TempDir()} {
		if got := kvAt(a.HTTP, "export", flag, "p/"); got.Err != warnings || got.Code != 0 {
			t.Errorf("export %s: got %+v", flag, got)
		}
	}
	index := fmt.Sprint("Index: ", pairOf(t, a, "p/lock").ModifyIndex)
	kvAt(a.HTTP, "sync", dir, "p").Check(t, clitest.Want{Out: clitest.Lines("change p/a (removes its TTL)", "Synced: 0 added, 1 changed, 0 deleted, 1 unchanged.", index)})
	kvAt(a.HTTP, "sync", dir, "p").Check(t, clitest.Want{Out: clitest.Lines("Synced: 0 added, 0 changed, 0 deleted, 2 unchanged.", index)})
}

func TestUndoASync(t *testing.T) {
	a, before := agenttest.Start(t), t.TempDir()
	at := fmt.Sprint("-at=", clitest.DecodeJSON[syncReport](t, kvAt(a.HTTP, "sync", "-format=json", dirOf(t, "a=1 b=1"), "p").Out).Index)
	kvAt(a.HTTP, "sync", "-delete", dirOf(t, "a=2 c=2"), "p")
	if got := kvAt(a.HTTP, "export", at, "p/"); !strings.Contains(got.Out, `"p/b"`) || strings.Contains(got.Out, `"p/c"`) {
		t.Errorf("got %+v", got)
	}
	kvAt(a.HTTP, "export", at, "-dir="+before, "p")
	kvAt(a.HTTP, "sync", "-delete", before, "p")
	kvAt(a.HTTP, "get", "-recurse", "p/").Check(t, clitest.Want{Out: "p/a:1\np/b:1\n"})
	kvAt(a.HTTP, "export", at, "-snapshot=x", "p/").Check(t, clitest.Want{Err: "cannot be combined", Code: 1})
	kvAt(a.HTTP, "export", "-exclude=a", "p/").Check(t, clitest.Want{Err: "requires -dir", Code: 1})
}

func TestSyncHelpListsNoIgnoredFlag(t *testing.T) {
	got := runLine("", "kv", "sync", "-h")
	if help := got.Out + got.Err; !strings.Contains(help, "-datacenter") || strings.Contains(help, "-stale") || strings.Contains(help, "-namespace") {
		t.Errorf("the help is %s", help)
	}
}

package runcmd

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const watchedEntry = `{"LockIndex":0,"Key":"app/a","Flags":3,"Value":"b25l","CreateIndex":5,"ModifyIndex":6}`

// Without a handler, watch prints the current data. A failing handler ends the watch.
//
// Tests that run a handler cannot be parallel: the command reaps all children of this process, including another test's handler.
func TestWatch(t *testing.T) {
	responses := map[string]clitest.Response{
		"GET /v1/kv/app%2Fa": {Body: "[" + watchedEntry + "]"},
		"GET /v1/kv/gone":    {Status: 404},
		"GET /v1/health/service/web?passing=&stale=&tag=v1&tag=v2": {Body: `[{"Node":{"Node":"<n&1>"}}]`},
		"GET /v1/catalog/nodes":    {Status: 403, Body: "Permission denied"},
		"GET /v1/health/state/any": {Body: "[]"},
		"GET /v1/event/list":       {Body: "[]"},
	}
	for _, test := range []struct {
		args []string
		want clitest.Want
	}{
		{[]string{"-type=key", "-key=gone"}, clitest.Want{Out: "null\n"}},
		{[]string{"-type=service", "-service=web", "-tag=v1", "-tag=v2", "-passingonly", "true", "-stale"},
			clitest.Want{Out: "[\n    {\n        \"Node\": {\n            \"Node\": \"<n&1>\"\n        }\n    }\n]\n"}},
		{[]string{"-type=event"}, clitest.Want{Out: "[]\n"}},
		{[]string{"-type=nodes"}, clitest.Want{Err: "cannot watch: the agent returned status 403: Permission denied", Code: 1}},
		{[]string{"-type=key", "-key=app/a", "test \"$(cat)\" = '" + watchedEntry + "' &&", "echo $CONSUL_INDEX;", "exit 4"}, clitest.Want{Out: "7\n", Err: "the command failed with exit code 4", Code: 1}},
		{[]string{"-type=checks", "-shell=false", "sh", "-c", `echo "$1"; exit 1`, "-", "a  b; $x"}, clitest.Want{Out: "a  b; $x\n", Err: "exit code 1", Code: 1}},
		{[]string{"-type=checks", "-shell=false", "/no/such/program"}, clitest.Want{Err: "cannot run the command: ", Code: 1}},
		{nil, clitest.Want{Err: "-type is required and must be one of key, keyprefix, services, nodes, service, checks, event", Code: 1}},
		{[]string{"-type=roots"}, clitest.Want{Err: `must be one of key, keyprefix, services, nodes, service, checks, event, but is "roots"`, Code: 1}},
		{[]string{"-type=service", "-service=web", "-passingonly=yes"}, clitest.Want{Err: "for flag -passingonly: parse error: must be true or false", Code: 1}},
		{[]string{"-type=key"}, clitest.Want{Err: "watch of type key: key must be set", Code: 1}},
		{[]string{"-type=nodes", "-tag=x"}, clitest.Want{Err: "watch of type nodes: tag is not supported", Code: 1}},
		{[]string{"-type=checks", "-service=a", "-state=critical"}, clitest.Want{Err: "service and state are mutually exclusive", Code: 1}},
	} {
		t.Run(strings.Join(test.args, " "), func(t *testing.T) {
			stub := clitest.NewAgent(t, responses)
			runLine("", clitest.ConnectTo(stub, 1, append([]string{"watch"}, test.args...))...).Check(t, test.want)
		})
	}
}

func TestWatchWarnsAboutHiddenResults(t *testing.T) {
	deny, filtered := http.Header{"X-Consul-Default-Acl-Policy": {"deny"}}, http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}}
	for _, c := range []struct {
		header     http.Header
		body, args string
		want       clitest.Want
	}{
		{deny, "[]", "", clitest.Want{Out: "[]\n", Err: "the request had no token"}},
		{deny, "[]", "cat; exit 1", clitest.Want{Out: "[]\n", Err: "the request had no token", Code: 1}},
		{filtered, "[]", "-token=a", clitest.Want{Out: "[]\n", Err: "needs service:read and node:read"}},
		{deny, "[]", "-token=a", clitest.Want{Out: "[]\n"}},
		{deny, "[1]", "", clitest.Want{Out: "[\n    1\n]\n"}},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/health/service/web": {Header: c.header, Body: c.body}})
		runLine("", clitest.ConnectTo(stub, 1, strings.Fields("watch -type=service -service=web "+c.args))...).Check(t, c.want)
	}
}

func TestWatchFollowsItsTokenFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	stub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Consul-Token") != "new" {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer stub.Close()
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	t.Setenv("MUSTER_HTTP_TOKEN_FILE", file)
	t.Setenv("MUSTER_HTTP_ADDR", stub.URL)
	get, err := watchGetter(new(cli.Connection), func(url.Values) string { return "muster-watch" })
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		token  string
		status int
	}{{"", 403}, {"new", 403}, {"new", 200}, {"other", 200}, {"other", 200}} {
		write(step.token) // the file is empty while it is being replaced
		response, err := get(t.Context(), "/v1/catalog/nodes", url.Values{}, "")
		if err != nil || response.StatusCode != step.status {
			t.Fatalf("with %q in the file: got %v, %v", step.token, response, err)
		}
		response.Body.Close()
	}
}

func TestWatchWarnsOnceAboutIncompleteResults(t *testing.T) {
	filtered := http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}}
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/catalog/nodes":                   {Header: filtered, Body: "[1]"},
		"GET /v1/catalog/nodes?index=7&wait=1m0s": {Header: filtered, Body: "[2]"},
	})
	got := runLine("", "watch", "-http-addr="+stub.Address(), "-token=a", "-type=nodes", "grep 1")
	if strings.Count(got.Err, "the token needs node:read") != 1 {
		t.Errorf("got %+v", got)
	}
}

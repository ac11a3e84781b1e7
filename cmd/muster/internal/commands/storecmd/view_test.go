package storecmd

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/cmd/muster/internal/e2e/zktest"
)

// pagedRunner runs commands through a proxy that reduces every page to one entry.
func pagedRunner(t *testing.T, a *agenttest.Agent) func(line string) clitest.Result {
	proxy := httptest.NewServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: a.HTTP, RawQuery: "limit=1"}))
	t.Cleanup(proxy.Close)
	return func(line string) clitest.Result {
		return runLine("", slices.Insert(strings.Fields(line), 2, "-http-addr="+proxy.URL)...)
	}
}

// checkOutputs looks for a text in the output of each command, ignoring the amount of white space.
func checkOutputs(t *testing.T, run func(string) clitest.Result, wants map[string]string) {
	t.Helper()
	for line, want := range wants {
		if got := run(line); got.Code != 0 || !strings.Contains(strings.Join(strings.Fields(got.Out), " "), want) {
			t.Errorf("%s: got %+v, want %q", line, got, want)
		}
	}
}

// checkWakes verifies that blocking queries from before a change return after it.
func checkWakes(t *testing.T, a *agenttest.Agent, change func(), paths ...string) {
	t.Helper()
	index := func(path string) string {
		response, err := (&http.Client{Timeout: 30 * time.Second}).Get(a.URL(path))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.Header.Get("X-Consul-Index")
	}
	before := map[string]string{}
	for _, path := range paths {
		before[path] = index(path)
	}
	change()
	for path, old := range before {
		if index(path+"&index="+old) == old {
			t.Errorf("%s: the index is still %q", path, old)
		}
	}
}

func TestEtcdViews(t *testing.T) {
	t.Parallel()
	a := agenttest.StartCluster(t, 1, 1, agenttest.Etcd()).Clients[0]
	run, encode := pagedRunner(t, a), base64.StdEncoding.EncodeToString
	checkOutputs(t, run, map[string]string{"etcd status": "InUse false", "etcd ls -format=json": "[]"})
	put := func(key, value string, lease int) {
		a.PostEtcd(t, "/v3/kv/put", fmt.Sprintf(`{"key": %q, "value": %q, "lease": %d}`, encode([]byte(key)), encode([]byte(value)), lease))
	}
	a.PostEtcd(t, "/v3/lease/grant", `{"ID": 255, "TTL": 600}`)
	a.PostEtcd(t, "/v3/lease/grant", `{"ID": -1, "TTL": 900}`)
	put("a+b", "old", 0)
	put("a+b", "one\ttwo\n\x1b[2J", 255)
	put("a\xff\n", "", 0)
	put("z", "\x00\xff", 0)

	for line, want := range map[string]clitest.Want{
		"etcd ls":                   {Out: clitest.Lines("a+b", `a\xff\n`, "z")},
		"etcd ls -limit=2":          {Out: clitest.Lines("a+b", `a\xff\n`)},
		"etcd ls z":                 {Out: "z\n"},
		"etcd get a+b":              {Out: "one\ttwo\n\\x1b[2J\n"},
		"etcd get -revision=2 a+b":  {Out: "old\n"},
		"etcd get -raw z":           {Out: "\x00\xff"},
		"etcd get -raw -detailed z": {Err: "cannot be combined", Code: 1},
		"etcd get -revision=99 z":   {Err: "revisions 1 to 5 are available", Code: 1},
		`etcd get a\xff\n`:          {Err: "$'...'", Code: 1},
		"etcd get missing":          {Err: `"missing": it does not exist`, Code: 1},
	} {
		run(line).Check(t, want)
	}
	checkOutputs(t, run, map[string]string{
		"etcd ls -detailed":       "a+b 12 2 3 00000000000000ff",
		"etcd get -detailed a+b":  "CreateRevision 2 ModRevision 3 Version 2",
		"etcd get -format=json z": `"Value": "AP8="`,
		"etcd leases":             "00000000000000ff 600s 1 ffffffffffffffff 900s 0",
		"etcd status":             "Revision 5 CompactRevision 0 Keys 3 Versions 4 Leases 2 Alarms -",
	})
	checkWakes(t, a, func() { a.PostEtcd(t, "/v3/lease/revoke", `{"ID": 255}`) },
		"/v1/etcd/keys?prefix=a", "/v1/etcd/key?key=a%2Bb", "/v1/etcd/leases?", "/v1/etcd/status?")
}

func TestZooKeeperViews(t *testing.T) {
	t.Parallel()
	a := agenttest.StartCluster(t, 1, 1, agenttest.ZooKeeper()).Clients[0]
	run := pagedRunner(t, a)
	var conn *zktest.Conn
	agenttest.Eventually(t, "a session", func() (err error) {
		conn, err = zktest.Dial(a.ZooKeeperAddr(), zktest.Session{Timeout: time.Minute}, time.Minute)
		return err
	})
	defer conn.Close()
	private := zktest.NewNode("/app/secret", zktest.Persistent, []byte("x"))
	private.ACL[0].Scheme, private.ACL[0].ID = "ip", "10.0.0.1"
	if _, err := conn.Do(zktest.NewNode("/app", zktest.Persistent, nil), zktest.NewNode("/app/a&b", zktest.Ephemeral, []byte("held")), private); err != nil {
		t.Fatal(err)
	}

	for line, want := range map[string]clitest.Want{
		"zookeeper ls":              {Out: clitest.Lines("/app", "/zookeeper")},
		"zookeeper ls /app":         {Out: clitest.Lines("/app/a&b", "/app/secret")},
		"zookeeper get /app/a&b":    {Out: "held\n"},
		"zookeeper get /app/secret": {Err: "does not let world:anyone read it", Code: 1},
		"zookeeper get app":         {Err: `400 (invalid znode path "app"`, Code: 1},
		"zookeeper ls /app/":        {Err: "trailing slash", Code: 1},
		"zookeeper ls /missing":     {Err: "does not exist", Code: 1},
	} {
		run(line).Check(t, want)
	}
	checkOutputs(t, run, map[string]string{
		"zookeeper ls -detailed /app":            fmt.Sprintf("/app/a&b ephemeral 4 0 0 %#x", conn.Session.ID),
		"zookeeper get -detailed /app":           "NumChildren 2 DataLength 0 ACL world:anyone:cdrwa",
		"zookeeper get -format=json /app":        `"Data": null`,
		"zookeeper sessions":                     "s1 1m0s 1",
		"zookeeper status":                       "Nodes 7 Ephemerals 1",
		"zookeeper status -format=json":          `"Quota": `,
		"bridge set -format=dubbo -path=/typo b": "is set",
	})
	if got := run("bridge read b"); !strings.Contains(got.Err, "check its -path and -format") {
		t.Errorf("an empty bridge: %+v", got)
	}
	checkWakes(t, a, func() {
		if _, err := conn.Do(zktest.Request{Op: zktest.Delete, Path: "/app/a&b"}); err != nil {
			t.Fatal(err)
		}
	}, "/v1/zookeeper/children?path=/app", "/v1/zookeeper/node?path=/app/a%26b", "/v1/zookeeper/sessions?", "/v1/zookeeper/status?")
}

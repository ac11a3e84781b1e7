package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/cmd/muster/internal/commands"
	"github.com/muster-sd/muster/internal/testenv"
)

// oddNames are names with slashes, dots and escapes, such as an empty shell variable, a URL or
// escaped text can produce. The list also has the names that they would become if a path were
// cleaned or unescaped, so that a test notices any confusion.
var oddNames = []string{
	"a", "/a", "//a", "a/", "a//", "a/b", "a//b", "a/./b", "a/../b", "b", ".", "./", "..", "../a", "/", "a/..",
	"a%2Fb", "a%252Fb", "%2e%2e", "%2e%2e/a", "a+b", "a b", "a%20b", "a?b", "a#b", "a&b=c;d", "http://x/api", "café",
}

// manyCommands raises the connection limit, because commands that run in the test's process leave
// their connections open.
const manyCommands = "limits { http_max_conns_per_client = 900 }"

// The kv commands use each key exactly as it is given on the command line. Writing, reading,
// exporting, importing or deleting a key does not affect keys with similar names.
func TestE2EKeysAreLiteral(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, manyCommands))
	muster := func(arguments ...string) string {
		t.Helper()
		got := clitest.Run(commands.Root(), "", append(arguments[:2:2], append([]string{"-http-addr=" + p.Address()}, arguments[2:]...)...)...)
		if got.Code != 0 {
			t.Errorf("muster %q exits with %d: %s", arguments, got.Code, got.Err)
		}
		return got.Out
	}
	there := map[string]bool{}
	compare := func(after string) {
		t.Helper()
		got := strings.Fields(strings.ReplaceAll(muster("kv", "get", "-keys", "-recurse"), " ", "_"))
		var want []string
		for _, name := range slices.Sorted(maps.Keys(there)) {
			want = append(want, strings.ReplaceAll(name, " ", "_"))
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("after %s there is %q, want %q", after, got, want)
		}
	}
	for _, name := range oddNames {
		muster("kv", "put", name, "value of "+name)
		there[name] = true
	}
	compare("all were written")
	for _, name := range oddNames {
		if got := muster("kv", "get", name); got != "value of "+name+"\n" {
			t.Errorf("%q has the %q", name, got)
		}
	}
	var reads api.TxnOps
	for _, name := range oddNames {
		reads = append(reads, &api.TxnOp{KV: &api.KVTxnOp{Verb: api.KVGet, Key: name}})
	}
	ok, answer, _, err := p.Client.Txn().Txn(reads, nil)
	if err != nil || !ok || len(answer.Results) != len(oddNames) {
		t.Fatalf("a transaction that reads all: %t, %+v, %v", ok, answer, err)
	}
	for i, name := range oddNames {
		if got := answer.Results[i].KV; got.Key != name || string(got.Value) != "value of "+name {
			t.Errorf("in a transaction %q is %q with %q", name, got.Key, got.Value)
		}
	}
	all := muster("kv", "export")
	if got := muster("kv", "export", "/"); got != all {
		t.Errorf("export of / = %s, want all keys", got)
	}
	for _, read := range [][]string{{"kv", "get", "-recurse", "/"}, {"kv", "get", "-keys", "-recurse", "/"}, {"watch", "-type=keyprefix", "-prefix=/"}} {
		if got := muster(read...); !strings.Contains(got, "a/./b") || !strings.Contains(got, "//a") {
			t.Errorf("%q = %s, want all keys", read, got)
		}
	}
	for _, name := range oddNames {
		muster("kv", "delete", name)
		delete(there, name)
		compare(fmt.Sprintf("%q was deleted", name))
	}
	for _, prefix := range []string{"a//", "./", "/", "a/../", "..", "%2e", "http://"} {
		muster("kv", "import", all)
		for _, name := range oddNames {
			there[name] = !strings.HasPrefix(name, prefix)
		}
		maps.DeleteFunc(there, func(_ string, is bool) bool { return !is })
		muster("kv", "delete", "-recurse", prefix)
		compare(fmt.Sprintf("all below %q were deleted", prefix))
	}
}

// Commands use the names of instances, nodes and services exactly as they are given on the command
// line.
func TestE2EServicesAreLiteral(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, manyCommands))
	muster := func(want string, command string, arguments ...string) {
		t.Helper()
		line := append(strings.Fields(command), "-http-addr="+p.Address())
		got := clitest.Run(commands.Root(), "", append(line, arguments...)...)
		if got.Code != 0 || !strings.Contains(got.Out, want) {
			t.Errorf("muster %s %q exits with %d, without %q:\n%s%s", command, arguments, got.Code, want, got.Out, got.Err)
		}
	}
	instances := func() []string {
		t.Helper()
		services, err := p.Client.Agent().Services()
		if err != nil {
			t.Fatal(err)
		}
		return slices.Sorted(maps.Keys(services))
	}
	left := slices.Sorted(slices.Values(oddNames))
	for _, id := range oddNames {
		muster("web", "services register", "-name=web", "-id="+id)
	}
	if got := instances(); !slices.Equal(got, left) {
		t.Errorf("registered are %q, want %q", got, left)
	}
	for _, id := range oddNames {
		muster("is now enabled", "maint", "-enable", "-service="+id)
		muster("  ID:     "+id+"\n", "maint")
		muster("is now disabled", "maint", "-disable", "-service="+id)
		muster(id, "services deregister", "-id="+id)
		left = slices.DeleteFunc(left, func(other string) bool { return other == id })
		if got := instances(); !slices.Equal(got, left) {
			t.Errorf("after %q was deregistered there is %q, want %q", id, got, left)
		}
	}
	for i, name := range oddNames {
		registration := &api.CatalogRegistration{Node: "node " + name, Address: "192.0.2.1", Service: &api.AgentService{Service: "service " + name, Port: i}}
		if _, err := p.Client.Catalog().Register(registration, nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range oddNames {
		muster("service "+name, "catalog services", "-node=node "+name)
		muster("node "+name, "catalog nodes", "-service=service "+name)
		muster("node "+name, "catalog instances", "service "+name)
		muster("service "+name, "why", "service "+name)
	}
}

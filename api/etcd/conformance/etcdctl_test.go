package conformance

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// etcdctl runs the program against one endpoint.
type etcdctl struct {
	t     *testing.T
	flags []string
	input string
}

func newEtcdctl(t *testing.T, n *node, flags ...string) etcdctl {
	return etcdctl{t: t, flags: append(flags, "--endpoints="+n.endpoint, "--dial-timeout=1m", "--command-timeout=1m", "--keepalive-timeout=1m")}
}

// run runs etcdctl with args, checks that its output matches pattern, and returns the last
// submatch. The command must fail if pattern starts with "Error", and succeed otherwise.
func (e etcdctl) run(args, pattern string) string {
	e.t.Helper()
	command := exec.CommandContext(testContext(e.t), programs(e.t)["etcdctl"], append(e.flags, strings.Fields(args)...)...)
	command.Stdin = strings.NewReader(e.input)
	output, err := command.CombinedOutput()
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(output))
	if match == nil || (err != nil) != strings.HasPrefix(pattern, "Error") {
		e.t.Fatalf("etcdctl %s: got %q, %v; want %q", args, output, err, pattern)
	}
	return match[len(match)-1]
}

func (e etcdctl) start(args string) *proctest.Process {
	return start(e.t, programs(e.t)["etcdctl"], append(e.flags, strings.Fields(args)...)...)
}

func TestEtcdctl(t *testing.T) {
	t.Parallel()
	nodes := startMuster(t, 3, 1, "")
	awaitReads(t, nodes)
	leader, follower, agent := newEtcdctl(t, nodes[0]), newEtcdctl(t, nodes[1]), newEtcdctl(t, nodes[3])

	leader.run("put k/a 1", "^OK\n$")
	follower.run("put k/a 2 --prev-kv", "^OK\nk/a\n1\n$")
	agent.run("get k/a --rev=2", "^k/a\n1\n$")
	txn := follower
	txn.input = "value(\"k/a\") = \"2\"\n\nput k/b 3\n\ndel k/a\n\n"
	txn.run("txn", "^SUCCESS")
	watch := agent.start("watch k/ --prefix --rev=4")
	leader.run("del k/b", "^1\n$")
	awaitOutput(t, watch, "PUT\nk/b\n3\nDELETE\nk/b\n")
	follower.run("compaction 3", "compacted revision 3")
	agent.run("get k/a --rev=2", "Error: .* has been compacted")

	lease := agent.run("lease grant 600", `lease (\w+) granted`)
	leader.run("put leased 1 --lease="+lease, "OK")
	follower.run("lease keep-alive --once "+lease, `TTL\(600\)`)
	follower.run("lease timetolive --keys "+lease, `keys\(\[leased\]\)`)
	agent.run("lease revoke "+lease, "revoked")
	leader.run("get leased", "^$")

	agent.run("member list", `^(\w+, started, s\d, .*\n){3}$`)
	agent.run("endpoint health --cluster", `(.* is healthy.*\n){3}`)
	follower.run("endpoint status --cluster", `^(.*, 3\.7\.0, .*\n){3}$`)
	follower.run("endpoint hashkv --rev=5", leader.run("endpoint hashkv --rev=5", `, \d+`))
	follower.run("defrag", "Finished")
	agent.run("alarm list", "^$")
	leader.run("member remove 1", "Error: .*Unimplemented.*muster")

	for _, c := range []struct{ first, second, held, taken string }{
		{"lock mutex --ttl=60", "lock mutex --ttl=60 echo taken", "mutex/", "taken"},
		{"elect office first", "elect office second", "office/", "second"},
	} {
		holder := follower.start(c.first)
		awaitOutput(t, holder, c.held)
		waiter := agent.start(c.second)
		awaitCount(t, connect(t, nodes[0].endpoint), c.held, 2)
		if strings.Contains(waiter.Output(), c.taken) {
			t.Fatalf("%q did not wait for %q", c.second, c.first)
		}
		holder.Signal(t, os.Interrupt)
		awaitOutput(t, waiter, c.taken)
	}

	snapshot := filepath.Join(t.TempDir(), "snapshot")
	agent.run("snapshot save "+snapshot, "Snapshot saved")
	leader.run("put k/a later", "OK")
	if code := start(t, programs(t)["muster"], "snapshot", "restore", "-http-addr", nodes[0].api, snapshot).Wait(t); code != 0 {
		t.Fatalf("snapshot restore exited with code %d", code)
	}
	awaitReads(t, nodes)
	follower.run("get k/ --prefix", "^k/a\n2\n$")
}

func TestEtcdctlPassword(t *testing.T) {
	t.Parallel()
	server := startMuster(t, 1, 0, denyByDefault)[0]
	user := newEtcdctl(t, server, "--user=app:"+createToken(t, server, "app/"))
	user.run("put app/a 1", "OK")
	awaitOutput(t, user.start("watch app/ --prefix --rev=1"), "PUT\napp/a\n1\n")
	user.run("lock app/mutex --ttl=60 echo taken", "taken")
	user.run("get app/ --from-key", "Error: etcdserver: permission denied")
	newEtcdctl(t, server).run("get app/a", "Error: etcdserver: user name is empty")
	newEtcdctl(t, server, "--user=app:wrong").run("get app/a", "Error: etcdserver: authentication failed")
}

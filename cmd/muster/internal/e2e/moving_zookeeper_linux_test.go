package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// Two ClickHouse replicas move from ZooKeeper into a store that is in use, and replicate through a leader kill.
// It needs Debian's zookeeper, clickhouse-server and clickhouse-client.
func TestMovingClickHouse(t *testing.T) {
	if !*movingIn {
		t.Skip("requires -moving")
	}
	t.Parallel()
	source := startApacheZooKeeper(t, 1, "", quickJVM)
	f := newCluster(t, 3, 0, "")
	addresses := startWithZooKeeper(t, f).addresses
	neighbor, _, err := zk.Connect(addresses, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(neighbor.Close)
	if _, err := neighbor.Create("/neighbor", nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}

	replicas := []*clickHouseReplica{
		{dir: t.TempDir(), ports: agenttest.Ports(t, 2)},
		{dir: t.TempDir(), ports: agenttest.Ports(t, 2)},
	}
	for i, r := range replicas {
		r.start(t, source.addresses)
		r.await(t, fmt.Sprintf("CREATE TABLE events (n UInt64) ENGINE = ReplicatedMergeTree('/clickhouse/events', 'r%d') ORDER BY n", i), "")
	}
	// A retried insert is safe, because ClickHouse records the hash of each block in a znode.
	insert := func(r *clickHouseReplica, block int) {
		t.Helper()
		r.await(t, fmt.Sprintf("INSERT INTO events SELECT number + %d FROM numbers(1000)", block*1000), "")
	}
	rows := 0
	replicate := func() {
		t.Helper()
		for _, r := range slices.Repeat(replicas, 3) {
			insert(r, rows/1000)
			rows += 1000
		}
		for _, r := range replicas {
			r.await(t, "SELECT count(), sum(n) FROM events", fmt.Sprintf("%d\t%d", rows, rows*(rows-1)/2))
		}
	}
	replicate()

	for _, r := range replicas {
		r.stop()
	}
	importSubtree(t, f, source.addresses[0], "/clickhouse")
	if err := syscall.Kill(source.pids[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	for _, r := range replicas {
		r.start(t, addresses)
	}
	insert(replicas[1], 0) // a duplicate, which only the imported hashes reveal
	replicate()

	// Kill each server in turn. ClickHouse picks a server at random, so killing only one might not
	// break its connections.
	leader := f.Leader(t)
	for _, v := range append([]*proctest.Agent{leader}, f.Followers(leader)...) {
		v.Kill(t)
		replicate()
		v.Start(t)
		f.AwaitHealthy(t)
	}
	replicas[0].await(t, "OPTIMIZE TABLE events FINAL", "")
	for _, r := range replicas {
		r.await(t, "SELECT count(), sum(rows) FROM system.parts WHERE table = 'events' AND active", fmt.Sprintf("1\t%d", rows))
		r.await(t, "SELECT is_readonly, active_replicas, queue_size FROM system.replicas", "0\t2\t0")
	}
	eventually(t, recoverLimit, "the other application still has its session", func(context.Context) error {
		_, _, err := neighbor.Get("/neighbor")
		return err
	})
	checkLogs(t, f)
}

// importSubtree finishes an import. It retries while the sessions of stopped clients expire at the source.
func importSubtree(t *testing.T, f *proctest.Cluster, from, path string, flags ...string) {
	t.Helper()
	args := append([]string{"zookeeper", "import", "-from=" + from, "-path=" + path, "-finish", "-quiet-period=1s"}, flags...)
	eventually(t, recoverLimit, "the source is quiet", func(context.Context) error {
		got := muster(t, f.Servers[0], args...)
		if strings.Contains(got.Err, "the source changed") || strings.Contains(got.Err, "ephemeral znodes, such as") {
			return fmt.Errorf("got %+v", got)
		}
		if got.Code != 0 || !strings.Contains(got.Out, "verified") {
			t.Fatalf("import: %+v", got)
		}
		t.Log(got.Out)
		return nil
	})
}

// clickHouseReplica is a ClickHouse server whose data survives a restart.
type clickHouseReplica struct {
	dir   string
	ports []int // for clients and for replication
	stop  func()
}

func (r *clickHouseReplica) start(t *testing.T, zooKeeper []string) {
	t.Helper()
	nodes := ""
	for _, address := range zooKeeper {
		host, port, _ := strings.Cut(address, ":")
		nodes += fmt.Sprintf("<node><host>%s</host><port>%s</port></node>", host, port)
	}
	config := writeClientFile(t, fmt.Sprintf(`<yandex>
<logger><level>information</level><console>1</console></logger>
<listen_host>127.0.0.1</listen_host><tcp_port>%d</tcp_port>
<interserver_http_host>127.0.0.1</interserver_http_host><interserver_http_port>%d</interserver_http_port>
<path>%s/</path><mark_cache_size>16777216</mark_cache_size><timezone>UTC</timezone>
<profiles><default/></profiles><quotas><default/></quotas>
<users><default><password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota></default></users>
<zookeeper>%s<session_timeout_ms>10000</session_timeout_ms></zookeeper>
</yandex>`, r.ports[0], r.ports[1], r.dir, nodes), "config.xml")
	server := exec.CommandContext(t.Context(), "clickhouse-server", "--config-file="+config)
	server.Dir = r.dir
	process := proctest.Start(t, server)
	r.stop = func() {
		if code := process.Stop(t, syscall.SIGTERM); code != 0 {
			t.Fatalf("ClickHouse exited with code %d", code)
		}
	}
	r.await(t, "SELECT 1", "1")
}

// await repeats a query until it succeeds with the given result.
func (r *clickHouseReplica) await(t *testing.T, query, want string) {
	t.Helper()
	eventually(t, recoverLimit, query, func(ctx context.Context) error {
		got, err := exec.CommandContext(ctx, "clickhouse-client", "--host=127.0.0.1", fmt.Sprint("--port=", r.ports[0]), "--query="+query).CombinedOutput()
		if err != nil || strings.TrimSpace(string(got)) != want {
			return fmt.Errorf("got %q, error %v; want %q", got, err, want)
		}
		return nil
	})
}

// writeClientFile writes a file into a new directory, and returns its path.
func writeClientFile(t *testing.T, text, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The Java client and kazoo get the same SASL outcomes from ZooKeeper and, after an import, from Muster.
// It needs Debian's zookeeper, default-jdk-headless, python3-kazoo and python3-pure-sasl.
func TestMovingSASL(t *testing.T) {
	if !*movingIn {
		t.Skip("requires -moving")
	}
	t.Parallel()
	const (
		password = "Sesame-4711" // a prefix of all passwords in this test
		accessor = "5a510000-0000-4000-8000-000000000001"
	)
	jaas := writeClientFile(t, fmt.Sprintf(`Server { org.apache.zookeeper.server.auth.DigestLoginModule required
		user_broker="%s-broker" user_other="%[1]s-other"; };`, password), "jaas.conf")
	source := startApacheZooKeeper(t, 1, "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
		quickJVM+" -Djava.security.auth.login.config="+jaas).addresses
	auditFile := filepath.Join(t.TempDir(), "audit.log") // all servers append to it
	f := newCluster(t, 3, 0, fmt.Sprintf(`log_level = "trace"
audit_file = %[3]q
acl { enabled = true default_policy = "deny" tokens { initial_management = "root" agent = "root" default = "root" } }
zookeeper {
  sasl_users { broker = "%[1]s-broker" other = "%[1]s-other" unmapped = "%[1]s-unmapped" }
  sasl_tokens { broker = %[2]q other = %[2]q }
}`, password, accessor, auditFile))
	addresses := startWithZooKeeper(t, f).addresses
	for _, args := range [][]string{
		{"acl", "policy", "create", "-name=app", `-rules=znode "/app" { policy = "write" } znode_prefix "/app/" { policy = "write" }`},
		{"acl", "token", "create", "-policy-name=app", "-accessor=" + accessor},
	} {
		if got := muster(t, f.Servers[0], args...); got.Code != 0 {
			t.Fatalf("%q: %+v", args, got)
		}
	}
	programs := []string{"java", "kazoo"}
	login := func(program, user string, servers []string) *saslClient {
		t.Helper()
		return startSASLClient(t, program, user, password+"-"+user, servers, "OK")
	}
	// checkOutcomes returns a client of each program that is authenticated as the owner of /app.
	checkOutcomes := func(servers []string) (owners []*saslClient) {
		t.Helper()
		for _, program := range programs {
			owner := login(program, "broker", servers)
			owner.expect("get /app/"+program, "data")
			owner.expect("set /app/"+program, "OK")
			owner.expect("acl /app/"+program, "sasl:broker:31")
			other := login(program, "other", servers)
			for _, request := range []string{"get /app/java", "set /app/kazoo", "acl /app", "create /app/other"} {
				other.expect(request, "NOAUTH")
			}
			startSASLClient(t, program, "broker", password+"-wrong", servers, "AUTHFAILED")
			startSASLClient(t, program, "unknown", password+"-unknown", servers, "AUTHFAILED")
			owners = append(owners, owner)
		}
		return owners
	}
	login("java", "broker", source).expect("create /app", "OK")
	for _, program := range programs {
		login(program, "broker", source).expect("create /app/"+program, "OK")
	}
	checkOutcomes(source)
	importSubtree(t, f, source[0], "/app", "-from-sasl-file="+writeClientFile(t, "broker:"+password+"-broker\n", "auth"))

	// The clients connect to the leader, so its death makes them authenticate again at another server.
	leader := f.Leader(t)
	first := slices.Index(f.Servers, leader)
	addresses = slices.Concat(addresses[first:], addresses[:first])
	owners := checkOutcomes(addresses)
	for i, program := range programs {
		owners[i].expect("ephemeral /app/lock-"+program, "OK")
		// The znode ACL of the root allows creating this node, but the client's Muster token does
		// not.
		owners[i].expect("create /elsewhere", "NOAUTH")
		login(program, "unmapped", addresses).expect("get /", "NOAUTH")
	}
	leader.Kill(t)
	for i, program := range programs {
		owners[i].expect("set /app/lock-"+program, "OK")
		owners[i].expect("acl /app/lock-"+program, "sasl:broker:31")
	}
	checkOutcomes(addresses[1:])

	outputs := map[string]string{}
	for _, v := range f.Followers(leader) {
		config, err := os.ReadFile(v.File())
		if err != nil {
			t.Fatal(err)
		}
		rotated := strings.ReplaceAll(string(config), password+"-broker", password+"-rotated")
		if err := os.WriteFile(v.File(), []byte(rotated), 0o600); err != nil {
			t.Fatal(err)
		}
		reload := muster(t, v, "reload")
		self, err := agentSelf(t.Context(), v)
		if reload.Code != 0 || err != nil {
			t.Fatalf("reload: %+v; self: %v", reload, err)
		}
		outputs["reload of "+v.Name], outputs["/v1/agent/self of "+v.Name] = reload.Out+reload.Err, fmt.Sprint(self)
	}
	for i, program := range programs {
		startSASLClient(t, program, "broker", password+"-broker", addresses[1:], "AUTHFAILED")
		startSASLClient(t, program, "broker", password+"-rotated", addresses[1:], "OK").expect("get /app", "data")
		owners[i].expect("get /app", "data")
	}
	for _, v := range f.Servers {
		outputs["log of "+v.Name] = v.Output()
	}
	outputs["audit log"] = readPage(t, auditFile)
	for _, record := range []string{
		`"accessor_id":"` + accessor + `","user":"broker","operation":"sasl","objects":[],"result":"ok"`,
		`"user":"unmapped","operation":"sasl","objects":[],"result":"ok"`,
		`"operation":"sasl","objects":[],"result":"denied"`,
	} {
		if !strings.Contains(outputs["audit log"], record) {
			t.Errorf("the audit log lacks %s:\n%s", record, outputs["audit log"])
		}
	}
	for name, text := range outputs {
		if strings.Contains(text, password) {
			t.Errorf("the %s contains a password:\n%s", name, text)
		}
	}
	checkLogs(t, f)
}

// saslClient is a running Sasl.java or sasl_client.py.
type saslClient struct {
	t      *testing.T
	name   string
	in     io.Writer
	out    *bufio.Reader
	stderr clitest.Buffer
}

// startSASLClient starts the program "java" or "kazoo", and checks the outcome of its authentication.
func startSASLClient(t *testing.T, program, user, password string, servers []string, want string) *saslClient {
	t.Helper()
	args := []string{"/usr/bin/python3", "testdata/zookeeper/sasl_client.py", user, password}
	if program == "java" {
		jaas := writeClientFile(t, fmt.Sprintf(
			"Client { org.apache.zookeeper.server.auth.DigestLoginModule required username=%q password=%q; };", user, password), "jaas.conf")
		args = []string{"java", "-Djava.security.auth.login.config=" + jaas, "-cp", zooKeeperJar, "testdata/zookeeper/Sasl.java"}
	}
	ctx, cancel := context.WithTimeout(t.Context(), recipesLimit)
	t.Cleanup(cancel)
	c := &saslClient{t: t, name: fmt.Sprintf("%s as %s at %s", program, user, servers)}
	command := exec.CommandContext(ctx, args[0], slices.Concat(args[1:], servers)...)
	command.Env, command.Stderr = append(os.Environ(), quickJVM), &c.stderr
	in, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = command.Wait() }) // reports the cancellation
	c.in, c.out = in, bufio.NewReader(out)
	c.expect("", want)
	return c
}

// expect sends a request, unless it is empty, and checks the next line of the output.
func (c *saslClient) expect(request, want string) {
	c.t.Helper()
	if request != "" {
		if _, err := fmt.Fprintln(c.in, request); err != nil {
			c.t.Fatal(err)
		}
	}
	if got, err := c.out.ReadString('\n'); got != want+"\n" {
		c.t.Fatalf("%s: %q: got %q, error %v; want %q\n%s", c.name, request, got, err, want, &c.stderr)
	}
}

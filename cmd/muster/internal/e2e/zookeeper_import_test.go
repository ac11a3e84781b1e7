package e2e

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// startZooKeeperServer starts one Muster server, and returns it with its ZooKeeper address.
func startZooKeeperServer(t *testing.T) (*proctest.Agent, string) {
	port := agenttest.Ports(t, 1)[0]
	return startServer(t, proctest.NewConfig(t, ""), fmt.Sprint("-zookeeper-port=", port)), fmt.Sprint("127.0.0.1:", port)
}

func TestZooKeeperImport(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	from := startApacheZooKeeper(t, 1, "", quickJVM).addresses[0]
	server, to := startZooKeeperServer(t)
	do := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	connect := func(address string) *zk.Conn {
		c, _, err := zk.Connect([]string{address}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
		do(c, err)
		t.Cleanup(c.Close)
		do(nil, c.AddAuth("digest", []byte("app:secret")))
		return c
	}
	run := func(want string, flags ...string) {
		t.Helper()
		got := muster(t, server, append([]string{"zookeeper", "import", "-from=" + from}, flags...)...)
		if text := got.Out + got.Err; !strings.Contains(text, want) || strings.Contains(text, "secret") {
			t.Fatalf("got %+v, want %q", got, want)
		}
	}
	auth := filepath.Join(t.TempDir(), "auth")
	do(nil, os.WriteFile(auth, []byte("other:x\napp:secret\n"), 0o600))
	source, open, private := connect(from), zk.WorldACL(zk.PermAll), zk.DigestACL(zk.PermAll, "app", "secret")
	run("source is empty")

	do(source.Set("/", []byte("root"), -1))
	do(source.Create("/queue", nil, 0, open))
	do(source.Multi(slices.Repeat([]any{&zk.CreateRequest{Path: "/queue/ü-", Data: []byte{}, Acl: open, Flags: zk.FlagSequence}}, 1500)...))
	do(source.Create("/large", make([]byte, 1_000_000), 0, open))
	do(source.CreateContainer("/container", nil, zk.FlagContainer, open))
	do(source.CreateTTL("/ttl", nil, zk.FlagTTL, open, time.Hour))
	do(source.Create("/queue/lock", nil, zk.FlagEphemeral, zk.DigestACL(zk.PermAll, "unknown", "")))
	run("1505 copied, 0 unchanged, 0 deleted.\nSkipped /zookeeper and 1 ephemeral")
	if got := muster(t, server, "zookeeper", "status"); !strings.Contains(got.Out, "import is in progress") {
		t.Errorf("status: %+v", got)
	}

	do(source.Create("/private", []byte("secret"), 0, private))
	run(`"/private" in ZooKeeper at ` + from + ": permission denied")
	do(source.SetACL("/private", slices.Concat(private, zk.WorldACL(zk.PermRead)), -1))
	run("masked")
	do(nil, source.Delete("/queue/ü-0000001499", -1))
	run(": 3 copied, 1502 unchanged, 1 deleted", "-from-auth-file="+auth)
	do(nil, source.Delete("/queue/lock", -1))
	run("verified", "-from-auth-file="+auth, "-finish", "-quiet-period=0")

	target := connect(to)
	describe := func(c *zk.Conn, path string) (string, []string) {
		data, stat, err := c.Get(path)
		do(nil, err)
		acl, _, err := c.GetACL(path)
		do(nil, err)
		children, _, err := c.Children(path)
		do(nil, err)
		slices.Sort(children)
		return fmt.Sprintf("%+v %v %t %q %q", *stat, acl, data == nil, data, children), children
	}
	for pending := []string{"/"}; len(pending) > 0; pending = pending[1:] {
		want, children := describe(source, pending[0])
		if got, _ := describe(target, pending[0]); got != want {
			t.Fatalf("%s:\ngot  %.400s\nwant %.400s", pending[0], got, want)
		}
		for _, name := range slices.DeleteFunc(children, func(name string) bool { return name == "zookeeper" }) {
			pending = append(pending, path.Join(pending[0], name))
		}
	}
	_, last, err := source.Get("/queue")
	do(nil, err)
	for _, prefix := range []string{"/n-", "/queue/n-"} {
		want, err := source.Create(prefix, nil, zk.FlagSequence, open)
		do(nil, err)
		do(target.Create(prefix, nil, zk.FlagSequence, open))
		if _, stat, err := target.Get(want); err != nil || stat.Czxid <= last.Pzxid {
			t.Errorf("%s: got %+v, error %v; want a zxid above %d", want, stat, err, last.Pzxid)
		}
	}
}

func TestZooKeeperBridgeFromCurator(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	server, address := startZooKeeperServer(t)
	run := func(want string, args ...string) {
		t.Helper()
		if got := muster(t, server, args...); !strings.Contains(got.Out, want) {
			t.Fatalf("%q: got %+v, want %q", args, got, want)
		}
	}
	resolve := func(want string) {
		t.Helper()
		eventually(t, recoverLimit, "DNS returns "+want, func(ctx context.Context) error {
			reply, err := lookupDNS(ctx, server, "shop-orders.service.consul.", dns.TypeSRV)
			if err == nil && !strings.Contains(fmt.Sprint(reply.Answer), want) {
				return fmt.Errorf("got %v", reply.Answer)
			}
			return err
		})
	}
	run("bridge-spring", "bridge", "set", "-format=curator", "-path=/services", "spring")
	classPath := zooKeeperJar
	for jar := range strings.FieldsSeq("curator-client curator-framework curator-recipes curator-x-discovery guava jackson-core jackson-databind jackson-annotations") {
		classPath += ":/usr/share/java/" + jar + ".jar"
	}
	provider := exec.CommandContext(t.Context(), "java", "-cp", classPath, "testdata/zookeeper/Provider.java", address)
	provider.Env = append(os.Environ(), quickJVM)
	status, err := provider.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	proctest.Start(t, provider)

	fmt.Fprintln(status, "UP")
	resolve("1 5 8080 0a000007.addr.")
	run("Source:      znode /services/Shop.Orders/a, owned by ZooKeeper session 0x", "why", "shop-orders")
	run("spring  curator  /services  1          0        active", "bridge", "list")
	fmt.Fprintln(status, "OUT_OF_SERVICE")
	resolve("[]")
	// Wait for the explanation, although DNS is already empty. To change the status, Curator
	// deletes the znode and creates it again, and DNS also omits the instance in between.
	eventually(t, recoverLimit, "the instance is listed as unhealthy", func(context.Context) error {
		if got := muster(t, server, "why", "shop-orders"); !strings.Contains(got.Out, "bridge spring removes it") {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
	resolve("[]")
	fmt.Fprintln(status, "UP")
	resolve("8080")
	status.Close()
	resolve("[]")
	run("Instances      0", "bridge", "read", "spring")
	run("Deleted", "bridge", "delete", "spring")
}

// A Curator application keeps its leadership and its cache while another subtree is imported into
// the same store.
func TestZooKeeperImportBesideCurator(t *testing.T) {
	requireZooKeeperFlag(t)
	t.Parallel()
	_, from := startZooKeeperServer(t)
	server, to := startZooKeeperServer(t)
	source, _, err := zk.Connect([]string{from}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	for i, path := range []string{"/services", "/services/orders", "/services/orders/lock"} {
		if _, err := source.Create(path, nil, []int32{0, 0, zk.FlagEphemeral}[i], zk.WorldACL(zk.PermAll)); err != nil {
			t.Fatal(err)
		}
	}
	classPath := zooKeeperJar
	for jar := range strings.FieldsSeq("curator-client curator-framework curator-recipes guava") {
		classPath += ":/usr/share/java/" + jar + ".jar"
	}
	command := exec.CommandContext(t.Context(), "java", "-cp", classPath, "testdata/zookeeper/Neighbor.java", to)
	command.Env = append(os.Environ(), quickJVM)
	input, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	neighbor := proctest.Start(t, command)
	expect := func(want string) {
		t.Helper()
		seen := len(neighbor.Stdout.String())
		eventually(t, etcdProgramLimit, "the application reports "+want, func(context.Context) error {
			if fmt.Fprintln(input, "report"); !strings.Contains(neighbor.Stdout.String()[seen:], want) {
				return fmt.Errorf("got %s", neighbor.Output())
			}
			return nil
		})
	}
	run := func(want string, flags ...string) {
		t.Helper()
		if got := muster(t, server, append([]string{"zookeeper", "import", "-from=" + from, "-quiet-period=0"}, flags...)...); !strings.Contains(got.Out+got.Err, want) {
			t.Fatalf("got %+v, want %q", got, want)
		}
	}
	const before = "leads=true losses=0 [/services, /services/pay] [pay]"
	expect(before)
	run(`znode "/services/order" does not exist in the source`, "-path=/services/order")
	run(`1 ephemeral znodes, such as "/services/orders/lock"`, "-path=/services/orders", "-finish")
	expect(before)
	run("verified", "-path=/services/orders", "-finish", "-ignore-ephemerals")
	expect("leads=true losses=0 [/services, /services/orders, /services/pay] [orders, pay]")
}

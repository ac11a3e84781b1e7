package conformance

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
)

// expectCommand runs a muster command against the node, and expects a part of its output.
func (n *node) expectCommand(t testing.TB, want string, args ...string) {
	t.Helper()
	command := exec.CommandContext(testContext(t), programs(t)["muster"], args...)
	command.Env = []string{"MUSTER_HTTP_ADDR=" + n.api}
	if output, err := command.CombinedOutput(); !strings.Contains(string(output), want) {
		t.Fatalf("%s: got %s (%v), want %q", command, output, err, want)
	}
}

func TestImportFromEtcd(t *testing.T) {
	t.Parallel()
	member, agent := startEtcd(t, 1)[0], startMuster(t, 1, 1, "")[1]
	ctx, source := testContext(t), connect(t, member.endpoint)
	do := func(_ any, err error) { t.Helper(); check(t, err) }
	run := func(want string, flags ...string) {
		t.Helper()
		agent.expectCommand(t, want, append([]string{"etcd", "import", "-from=http://" + member.endpoint}, flags...)...)
	}
	var leases [3]clientv3.LeaseID
	for i := range leases {
		lease, err := source.Grant(ctx, 3600)
		check(t, err)
		leases[i] = lease.ID
	}
	for i := range 105 { // more than a page, with revisions that many keys share
		var ops []clientv3.Op
		for j := range 100 {
			ops = append(ops, clientv3.OpPut(fmt.Sprintf("/k/%d/%d", i, j), fmt.Sprint(j)))
		}
		do(source.Txn(ctx).Then(ops...).Commit())
	}
	do(source.Put(ctx, "\x00", "", clientv3.WithLease(leases[0])))
	do(source.Put(ctx, "revoked", "", clientv3.WithLease(leases[1])))
	do(source.Put(ctx, "\xff\xfe", strings.Repeat("\x80", 1_500_000)))
	run("10506 copied")
	run(": 0 copied, 10506 unchanged, 0 deleted")
	if err := request(ctx, http.DefaultClient, "POST", "http://"+agent.endpoint+"/v3/kv/range", `{"key":"YQ=="}`, nil); !strings.Contains(fmt.Sprint(err), "during an import") {
		t.Errorf("a read during the import: %v", err)
	}

	do(source.Put(ctx, "/k/1/1", "changed"))
	do(source.Revoke(ctx, leases[1]))
	do(source.Delete(ctx, "/k/2/", clientv3.WithPrefix()))
	want, err := source.Get(ctx, "", clientv3.WithPrefix())
	check(t, err)
	for _, user := range []string{"root", "app"} {
		do(source.UserAdd(ctx, user, "pass:word"))
		do(source.RoleAdd(ctx, user))
		do(source.UserGrantRole(ctx, user, user))
	}
	do(source.RoleGrantPermission(ctx, "app", "/k/", "/k0", clientv3.PermissionType(clientv3.PermRead)))
	do(source.AuthEnable(ctx))
	as := func(credential string) string { return "-from-auth-file=" + writeFile(t, "auth", []byte(credential)) }
	run("may read all keys")
	run("may read all keys", as("app:pass:word"))
	run("authentication failed", as("root:wrong"))
	run(": 1 copied, 10403 unchanged, 102 deleted", as("root:pass:word"), "-finish", "-quiet-period=0")

	target := connect(t, agent.endpoint)
	got, err := target.Get(ctx, "", clientv3.WithPrefix())
	check(t, err)
	if fmt.Sprint(got.Kvs) != fmt.Sprint(want.Kvs) || got.Header.Revision != want.Header.Revision+1 {
		t.Errorf("the %d keys at revision %d differ from the source's %d at %d", got.Count, got.Header.Revision, want.Count, want.Header.Revision)
	}
	if w := <-target.Watch(ctx, "/k/2/0", clientv3.WithRev(want.Header.Revision)); w.Err() != rpctypes.ErrCompacted {
		t.Errorf("a watch that missed the last deletion: %+v", w)
	}
	do(target.KeepAliveOnce(ctx, leases[2]))
	do(target.Revoke(ctx, leases[0]))
	if w := <-target.Watch(ctx, "\x00", clientv3.WithRev(want.Header.Revision+1)); len(w.Events) != 1 || w.Events[0].Type != clientv3.EventTypeDelete {
		t.Errorf("a watch that was up to date, after revoking the key's lease: %+v", w)
	}
}

// BenchmarkImport compares a verified import with writing the same keys to Muster from 16 clients.
func BenchmarkImport(b *testing.B) {
	for _, keys := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			member := startEtcd(b, 1)[0]
			writeKeys(b, member, keys, 100)
			baseline := writeKeys(b, startMuster(b, 1, 0, "")[0], keys, 1)
			target, began := startMuster(b, 1, 0, "")[0], time.Now()
			target.expectCommand(b, "verified", "etcd", "import", "-from="+member.endpoint, "-finish", "-quiet-period=0")
			b.ReportMetric(float64(time.Since(began)), "ns/op")
			b.ReportMetric(float64(time.Since(began))/float64(baseline), "import/clients")
		})
	}
}

// writeKeys writes values of 256 bytes from 16 clients, and returns how long that took.
func writeKeys(b *testing.B, n *node, keys, perTxn int) time.Duration {
	const clients = 16
	var writers sync.WaitGroup
	began := time.Now()
	for c := range clients {
		client := connect(b, n.endpoint)
		writers.Go(func() {
			for first := c * perTxn; first < keys && !b.Failed(); first += clients * perTxn {
				ops := make([]clientv3.Op, perTxn)
				for i := range ops {
					ops[i] = clientv3.OpPut(fmt.Sprint("/k/", first+i), strings.Repeat("v", 256))
				}
				op := ops[0]
				if perTxn > 1 {
					op = clientv3.OpTxn(nil, ops, nil)
				}
				if _, err := client.Do(b.Context(), op); err != nil {
					b.Error(err)
				}
			}
		})
	}
	writers.Wait()
	return time.Since(began)
}

func TestBridgeFromEndpointsManager(t *testing.T) {
	t.Parallel()
	nodes := startMuster(t, 3, 0, "")
	ctx, follower := testContext(t), nodes[1]
	client := connect(t, follower.endpoint)
	expect := func(want string) {
		t.Helper()
		eventually(t, func(ctx context.Context) error {
			var found []struct {
				ServiceAddress string
				ServicePort    int
				ServiceWeights struct{ Passing int }
			}
			if err := request(ctx, http.DefaultClient, "GET", follower.api+"/v1/catalog/service/shop-pay", "", &found); err != nil || fmt.Sprint(found) != want {
				return fmt.Errorf("got %v (%v), want %s", found, err, want)
			}
			return nil
		})
	}
	follower.expectCommand(t, "bridge-rpc", "bridge", "set", "-format=grpc", "-path=services", "rpc")
	manager, err := endpoints.NewManager(client, "services/shop.Pay")
	check(t, err)
	lease, err := client.Grant(ctx, 3600)
	check(t, err)
	endpoint := endpoints.Endpoint{Addr: "10.0.0.1:50051", Metadata: map[string]int{"weight": 7}}
	check(t, manager.AddEndpoint(ctx, "services/shop.Pay/a", endpoint, clientv3.WithLease(lease.ID)))
	expect("[{10.0.0.1 50051 {7}}]")
	follower.expectCommand(t, fmt.Sprintf("etcd key services/shop.Pay/a, owned by lease %016x", lease.ID), "why", "shop-pay")

	nodes[0].Kill(t) // the next leader takes over the bridge
	eventually(t, func(ctx context.Context) error {
		if _, err := client.Revoke(ctx, lease.ID); err != rpctypes.ErrLeaseNotFound {
			return err
		}
		return nil
	})
	expect("[]")
}

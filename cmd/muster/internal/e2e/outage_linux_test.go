package e2e

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

var outagesFlag = flag.Bool("outages", false, "run real load balancers and Patroni through the loss of all servers")

// startOutageCluster returns a cluster with three client agents.
func startOutageCluster(t *testing.T, servers int) *proctest.Cluster {
	if !*outagesFlag {
		t.Skip("it needs HAProxy, nginx and Patroni: give -outages")
	}
	t.Parallel()
	f := proctest.NewCluster(t, servers, 3, `session_ttl_min = "1s"`) // for the short TTL of Patroni
	f.Start(t)
	return f
}

func destroyServers(t *testing.T, f *proctest.Cluster) {
	for _, s := range f.Servers {
		s.Kill(t)
		if err := os.RemoveAll(s.DataDir()); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitPorts waits until the SRV records of a service have exactly the ports in want.
func awaitPorts(t *testing.T, a *proctest.Agent, limit time.Duration, service string, want ...int) {
	t.Helper()
	slices.Sort(want)
	eventually(t, limit, fmt.Sprint(service, " has the ports ", want), func(ctx context.Context) error {
		reply, err := dns.ExchangeContext(ctx, new(dns.Msg).SetQuestion(service+".service.consul.", dns.TypeSRV), a.DNSAddress())
		if err != nil {
			return err
		}
		var got []int
		for _, record := range reply.Answer {
			got = append(got, int(record.(*dns.SRV).Port))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("it has %v", got)
		}
		return nil
	})
}

// awaitListed waits until a consistent read of the catalog returns want instances of a service.
func awaitListed(t *testing.T, a *proctest.Agent, service string, want int) {
	t.Helper()
	eventually(t, recoverLimit, "the agents have synced", func(ctx context.Context) error {
		var listed []api.ServiceEntry
		if err := a.Get(ctx, "/v1/health/service/"+service+"?consistent", &listed); err != nil || len(listed) != want {
			return fmt.Errorf("the catalog has %d instances (error: %v)", len(listed), err)
		}
		return nil
	})
}

// blockSync prevents a client agent from writing to the catalog until unblock is called. It
// imitates a large cluster, in which agents delay their syncs to spread the load.
func blockSync(t *testing.T, a *proctest.Agent) (unblock func()) {
	settings, err := os.ReadFile(a.File())
	reload := func(hcl string) {
		if err := errors.Join(err, os.WriteFile(a.File(), append(settings, hcl...), 0o600), a.Client.Agent().Reload()); err != nil {
			t.Fatal(err)
		}
	}
	reload("\nlimits { rpc_rate = 0.0001 rpc_max_burst = 1 }")
	return func() { reload("") }
}

func TestOutageLosesNoRequest(t *testing.T) {
	f := startOutageCluster(t, 3)
	edge, old, first, second := f.Clients[0], newInstance(t, "old"), newInstance(t, "first"), newInstance(t, "second")
	old.register(t, f.Clients[1], 1)
	awaitPorts(t, edge, settleLimit, "web", old.port)
	saved, _, err := edge.Client.Snapshot().Save(nil)
	if err != nil {
		t.Fatal(err)
	}
	backup, err := io.ReadAll(saved)
	if saved.Close(); err != nil {
		t.Fatal(err)
	}
	first.register(t, f.Clients[1], 1)
	second.register(t, f.Clients[2], 1)
	if err := f.Clients[1].Client.Agent().ServiceDeregister(old.name); err != nil {
		t.Fatal(err)
	}
	awaitPorts(t, edge, settleLimit, "web", first.port, second.port)
	old.stop()

	var load loopGroup
	defer load.stop()
	var requests atomic.Int64
	for name, proxy := range map[string]*haproxy{
		"HAProxy": startHAProxy(t, findProgram(t, "haproxy"), edge.Ports.DNS), "nginx": startNginx(t, edge.DNSAddress(), first.port),
	} {
		eventually(t, settleLimit, name+" serves", func(ctx context.Context) error { _, err := proxy.request(ctx); return err })
		load.every(20*time.Millisecond, func(context.Context) {
			if _, err := proxy.request(t.Context()); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			requests.Add(1)
		})
	}
	// serve waits for 700 more requests. That takes longer than the proxies cache a DNS answer.
	serve := func() {
		want := requests.Load() + 700
		eventually(t, recoverLimit, "requests are served", func(context.Context) error {
			if n := requests.Load(); n < want {
				return fmt.Errorf("%d of %d", n, want)
			}
			return nil
		})
	}
	destroyServers(t, f)
	for _, c := range f.Clients {
		c.Stop(t, syscall.SIGTERM)
		c.Start(t)
	}
	serve()
	for _, s := range f.Servers {
		s.Start(t)
	}
	if err := f.Leader(t).Client.Snapshot().Restore(nil, bytes.NewReader(backup)); err != nil {
		t.Fatal(err)
	}
	awaitListed(t, edge, "web", 2)
	serve()
	awaitPorts(t, edge, settleLimit, "web", first.port, second.port)
	t.Logf("%d requests", requests.Load())
}

// TestOutageAtTheServers tests an outage with load balancers that send their DNS queries directly
// to the servers. No client agent's cache then protects them from missing instances.
func TestOutageAtTheServers(t *testing.T) {
	f := startOutageCluster(t, 3)
	web, backup := newInstance(t, "web"), filepath.Join(t.TempDir(), "backup.snap")
	web.register(t, f.Clients[0], 1)
	var load loopGroup
	defer load.stop()
	var requests, answers atomic.Int64
	for _, s := range f.Servers {
		awaitPorts(t, s, settleLimit, "web", web.port)
		proxy := startHAProxy(t, findProgram(t, "haproxy"), s.Ports.DNS)
		eventually(t, settleLimit, "HAProxy serves", func(ctx context.Context) error { _, err := proxy.request(ctx); return err })
		load.every(20*time.Millisecond, func(context.Context) {
			if _, err := proxy.request(t.Context()); err != nil {
				t.Errorf("HAProxy at %s: %v", s.Name, err)
			}
			requests.Add(1)
		})
		// HAProxy asks only once a second, and could miss a brief empty answer.
		load.every(5*time.Millisecond, func(ctx context.Context) {
			reply, err := dns.ExchangeContext(ctx, new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeSRV), s.DNSAddress())
			if err != nil || reply.Rcode == dns.RcodeServerFailure {
				return
			}
			if answers.Add(1); len(reply.Answer) == 0 {
				t.Errorf("%s gave an empty answer: %s", s.Name, dns.RcodeToString[reply.Rcode])
			}
		})
	}
	// serve waits for 500 more requests. That takes longer than HAProxy caches a DNS answer.
	serve := func() {
		want := requests.Load() + 500
		eventually(t, recoverLimit, "requests are served", func(context.Context) error {
			if n := requests.Load(); n < want {
				return fmt.Errorf("%d of %d", n, want)
			}
			return nil
		})
	}
	if got := muster(t, f.Servers[0], "snapshot", "save", backup); got.Code != 0 {
		t.Fatalf("cannot save a snapshot: %+v", got)
	}
	destroyServers(t, f)
	serve()

	// Start the servers without data before the server that has the snapshot, which is the harder
	// order. They must neither answer DNS queries nor form a cluster.
	first := f.Servers[0]
	for _, s := range f.Followers(first) {
		s.Start(t)
	}
	serve()
	first.HCL = `node_id = "11111111-2222-4333-8444-555555555555"`
	prepareFromSnapshot(t, first.Config, backup)
	first.Start(t)
	f.AwaitHealthy(t)
	serve()

	// The recovered state is on the other servers too, and a restart does not repeat the recovery.
	first.Kill(t)
	f.Leader(t, first)
	first.Start(t)
	f.AwaitHealthy(t)
	for _, s := range f.Servers {
		awaitPorts(t, s, settleLimit, "web", web.port)
	}
	t.Logf("%d requests, %d DNS answers", requests.Load(), answers.Load())
}

func TestOutageOfPatroni(t *testing.T) {
	f := startOutageCluster(t, 1)
	reader, primary := f.Clients[0], startRegisteredMember(t, f.Clients[1])
	primary.await(t, "CREATE TABLE t AS SELECT 1 AS n", "")
	replica := startRegisteredMember(t, f.Clients[2])
	replica.await(t, "SELECT n, pg_is_in_recovery() FROM t", "1|t")
	awaitPorts(t, reader, settleLimit, "primary.db", primary.port)

	destroyServers(t, f)
	if err := primary.crash(); err != nil {
		t.Fatal(err)
	}
	unblock := blockSync(t, f.Clients[1])
	f.Servers[0].Start(t)
	replica.await(t, "UPDATE t SET n = n + 1 RETURNING n", "2")
	awaitPorts(t, reader, recoverLimit, "primary.db", primary.port, replica.port) // the former primary is held
	unblock()
	awaitListed(t, reader, "db", 2)
	synced := time.Now()
	awaitPorts(t, reader, 10*time.Second, "primary.db", replica.port)
	t.Logf("the name had one address %v after both agents had synced", time.Since(synced))
}

// Patroni's primary and replica keep their current roles in DNS when a snapshot from before a
// switchover is restored. Patroni registers each role as a tag, with enable_tag_override.
func TestOutageKeepsPatronisRoles(t *testing.T) {
	f := startOutageCluster(t, 1)
	server, reader, backup := f.Servers[0], f.Clients[0], filepath.Join(t.TempDir(), "backup")
	first := startRegisteredMember(t, f.Clients[1])
	first.await(t, "CREATE TABLE t AS SELECT 1 AS n", "")
	second := startRegisteredMember(t, f.Clients[2])
	awaitRoles := func(primary, replica *postgresMember) {
		t.Helper()
		for _, a := range []*proctest.Agent{server, reader} { // the reader's cache alone can be right before any agent has synced
			awaitPorts(t, a, recipesLimit, "primary.db", primary.port)
			awaitPorts(t, a, recipesLimit, "replica.db", replica.port)
		}
	}
	run := func(args ...string) {
		t.Helper()
		if got := runMuster(t, args...); got.Code != 0 {
			t.Fatalf("%v: got %+v", args, got)
		}
	}
	awaitRoles(first, second)
	run("snapshot", "save", "-http-addr="+server.Address(), backup)
	second.takeOver(t)
	awaitRoles(second, first)

	// Suspend the Patroni processes during the outage. A member that noticed the outage would
	// demote itself and deregister, which would hide wrong tags in DNS.
	signal := func(s syscall.Signal) {
		for _, m := range []*postgresMember{first, second} {
			if err := m.patroni.Process.Signal(s); err != nil {
				t.Fatal(err)
			}
		}
	}
	signal(syscall.SIGSTOP)
	destroyServers(t, f)
	if err := os.Mkdir(server.DataDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	run("operator", "raft", "recover", "-snapshot="+backup, "-write", server.DataDir())
	server.Start(t)
	server.AwaitLeader(t)
	eventually(t, recoverLimit, "the catalog has the later primary", func(context.Context) error {
		found, _, err := server.Client.Catalog().Service("db", "primary", nil)
		if err == nil && (len(found) != 1 || found[0].ServicePort != second.port) {
			err = fmt.Errorf("it has %d primaries, and not just that at port %d", len(found), second.port)
		}
		return err
	})
	signal(syscall.SIGCONT)
	for _, roles := range [][2]*postgresMember{{second, first}, {first, second}, {second, first}} {
		roles[0].takeOver(t)
		awaitRoles(roles[0], roles[1])
	}
}

// startRegisteredMember starts a member that registers the service "db" at an agent.
func startRegisteredMember(t *testing.T, a *proctest.Agent) *postgresMember {
	return startPostgresMember(t, fmt.Sprintf("consul: {host: %q, register_service: true, service_check_interval: 1s}", a.Address()))
}

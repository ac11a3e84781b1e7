package integration_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/api/zookeeper/internal/jute"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv/znode"
)

func connectTo(t testing.TB, a *agenttest.Agent, previous *client) *client {
	t.Helper()
	socket, err := net.Dial("tcp", a.ZooKeeperAddr())
	if err != nil {
		t.Fatal(err)
	}
	return handshake(t, socket, previous)
}

func TestLeaderDeletesExpiredNodes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	a := agenttest.Start(t, agenttest.ZooKeeper(), agenttest.HCL(`zookeeper { container_check_interval = "1s" }`))
	c := connectTo(t, a, nil)
	c.do(fields{jute.CreateContainer, "/unused", "", open, container}, fields{jute.CreateContainer, "/locks", "", open, container},
		fields{jute.CreateTTL, "/later", "", open, withTTL, int64(3_600_000)})
	holder := connectTo(t, a, &client{timeout: 4 * time.Second})
	began := time.Now()
	holder.do(create("/locks/a", ephemeral))
	holder.Close()
	c.do(fields{jute.AddWatch, "/", 1}, fields{jute.CreateTTL, "/soon", "", open, withTTL, int64(1)})
	for len(c.events) < 4 {
		e := eventOf(c.frame())
		if c.events = append(c.events, e); e == "deleted /locks/a" && time.Since(began) < holder.timeout {
			t.Errorf("the session expired after %v", time.Since(began))
		}
	}
	c.call(fields{jute.GetChildren, "/", false}, znode.OK, 3, "later", "unused", "zookeeper")
	if connectTo(t, a, holder).session != 0 {
		t.Error("an expired session was resumed")
	}
}

func TestEmptyContainerOutlastsARestartOfItsChild(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := connectTo(t, agenttest.Start(t, agenttest.ZooKeeper()), nil)
	c.do(fields{jute.CreateContainer, "/service", "", open, container}, create("/service/a", 0), remove("/service/a"), fields{jute.AddWatch, "/", 1})
	for range 2 { // each deletion of /soon proves that the leader has checked for expired znodes
		c.events = nil
		c.do(fields{jute.CreateTTL, "/soon", "", open, withTTL, int64(1)})
		for !slices.Contains(c.events, "deleted /soon") {
			c.events = append(c.events, eventOf(c.frame()))
		}
	}
	c.do(get("/service"))
}

func TestLeaderReportsLiveFollowers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	cluster := agenttest.StartCluster(t, 3, 0, agenttest.ZooKeeper())
	cluster.Eventually("mntr counts the followers", func() error {
		conn, err := net.Dial("tcp", cluster.Leader().ZooKeeperAddr())
		if err != nil {
			return err
		}
		defer conn.Close()
		io.WriteString(conn, "mntr")
		if got, _ := io.ReadAll(conn); !strings.Contains(string(got), "zk_synced_followers\t2\n") {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

func TestSessionSurvivesItsServer(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	cluster := agenttest.StartCluster(t, 3, 0, agenttest.ZooKeeper())
	leader, followers := cluster.Leader(), cluster.Followers()
	holder, waiter := connectTo(t, leader, nil), connectTo(t, followers[0], nil)
	holder.do(create("/lock", ephemeral))
	waiter.do(set("/lock", "x"))
	waiter.call(fields{jute.GetData, "/lock", true}, znode.OK, "x")
	leader.Stop()
	cluster.Leader()
	holder = connectTo(t, followers[1], holder)
	holder.call(fields{jute.GetEphemerals, "/"}, znode.OK, 1, "/lock")
	waiter.wantEvents()
	holder.do(fields{jute.CloseSession})
	waiter.wantEvents("deleted /lock")
}

func TestFullQuotaAllowsDeletes(t *testing.T) {
	a := agenttest.Start(t, agenttest.ZooKeeper(), agenttest.HCL(`zookeeper { quota_bytes = 1048576 }`))
	large := func(path string) fields {
		return fields{jute.Create, path, strings.Repeat("x", 600_000), open, persistent}
	}
	c := connectTo(t, a, nil)
	c.do(large("/a"))
	c.call(large("/b"), -1)
	connectTo(t, a, nil).do(remove("/a"), large("/b"))
}

func TestTokens(t *testing.T) {
	const accessor, secret = "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"
	a := agenttest.Start(t, agenttest.ZooKeeper(), agenttest.Token("root"), agenttest.HCL(`acl {
		enabled = true
		default_policy = "deny"
		tokens { initial_management = "root", default = "root" }
	}`))
	a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "app", "Rules": %q}`, `
		key_prefix "" { policy = "write" }
		znode_prefix "/apps/a" { policy = "write" }
		znode_prefix "/apps/a/secret" { policy = "deny" }
		znode "/apps/exact-" { policy = "write" }
		znode "/shared" { policy = "read" }`))
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{"AccessorID": %q, "SecretID": %q, "Policies": [{"Name": "app"}]}`, accessor, secret))

	root, c := connectTo(t, a, nil), connectTo(t, a, nil)
	root.do(digest("muster:root"), create("/apps", persistent), create("/shared", persistent))
	c.call(get("/shared"), znode.NoAuth)
	c.do(get(znode.ConfigPath), digest("muster:"+secret), get("/shared"), fields{jute.Exists, "/apps", false},
		create("/apps/a", persistent), create("/apps/a/", sequential), fields{jute.AddWatch, "/", 1})
	for _, r := range []fields{get("/apps"), {jute.Exists, "/other", true}, set("/shared", ""), create("/apps/exact-", sequential)} {
		c.call(r, znode.NoAuth)
	}
	c.call(multi(jute.Multi, fields{jute.Check, "/shared", 0}), znode.OK, jute.Check, false, 0)
	c.call(multi(jute.Multi, set("/apps/a", "x"), remove("/shared")), znode.OK, -1, false, 0, 0, -1, false, -102)
	c.call(multi(jute.MultiRead, get("/apps")), znode.OK, -1, false, -102)

	nobody := znode.ACL{{Perms: znode.PermAll, Scheme: "ip", ID: "192.0.2.0/24"}}
	root.do(create("/apps/a/secret", persistent), fields{jute.Create, "/apps/a/closed", "", nobody, persistent},
		set("/apps/a/closed", "x"), get("/apps/a/closed"), set("/shared", "x"))
	c.call(set("/apps/a/closed", ""), znode.NoAuth)
	c.do(fields{jute.SetWatches, int64(0), 1, "/apps/a/secret", 0, 0})
	c.wantEvents("changed /shared")

	if status, body, err := a.Do(t.Context(), http.MethodDelete, "/v1/acl/token/"+accessor, nil); status != http.StatusOK {
		t.Fatal(status, body, err)
	}
	root.do(set("/shared", "y"))
	c.wantEvents()
	c.call(get("/shared"), znode.NoAuth)
	c.call(digest("muster:"+secret), znode.AuthFailed)
	c.wantClosed()
}

func TestProbesFailWhileAnImportRejectsClients(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.ZooKeeper())
	probe := func(word string) string {
		socket, err := net.Dial("tcp", a.ZooKeeperAddr())
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()
		io.WriteString(socket, word)
		response, _ := io.ReadAll(socket)
		return string(response)
	}
	for _, step := range []struct{ body, want string }{
		{`{"Action": "begin", "Run": "a", "Position": 1}`, "imok null"},
		{`{"Action": "abort", "Run": "a"}`, "imok rw"},
		{`{"Action": "begin", "Run": "b", "Position": 1, "Root": "/app"}`, "imok rw"},
	} {
		a.Put(t, "/v1/zookeeper/import", step.body)
		if got := probe("ruok") + " " + probe("isro"); got != step.want {
			t.Errorf("after %s: got %q, want %q", step.body, got, step.want)
		}
	}
}

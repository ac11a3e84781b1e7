package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// These tests follow the manual's procedures for a cluster whose hosts join with a secret.

func TestJoinAutoscaling(t *testing.T) {
	c := newJoinedCluster(t, 11, 12, 13)
	c.join(20, "client.secret") // boots while the servers are down
	for n := 11; n <= 13; n++ {
		c.join(n, "server.secret")
	}
	c.awaitVoters(11, 3)
	c.awaitDNS(20, "consul.service", 11, 12, 13)

	c.edit("token", c.token(11, "create", "-policy-name=join", "-service-identity=web").SecretID)
	configure := func(n int, flags ...string) *joinedHost {
		h := c.configure(n, "client.secret", flags...)
		c.write(filepath.Join(h.Dir, "config/web.hcl"), `service { name = "web" port = 80 }`)
		return h
	}
	var group []int
	for n := 21; n <= 40; n++ {
		configure(n)
		group = append(group, n)
	}
	for _, n := range group {
		c.hosts[n].Start(t)
	}
	c.awaitDNS(20, "web.service", group...)
	for _, n := range group[10:] {
		c.remove(n, syscall.SIGKILL)
	}
	for _, n := range []int{11, 20, 21} {
		c.awaitDNS(n, "web.service", group[:10]...)
	}
	c.must(11, "force-leave", "-prune", "host-40")
	c.awaitDNS(20, "host-40.node")

	// A new host takes a name at once after a clean stop, and later after a crash.
	c.remove(30, syscall.SIGTERM)
	configure(41, "-node=host-30").Start(t)
	configure(42, "-node=host-31").Start(t)
	c.awaitDNS(20, "host-30.node", 41)
	c.awaitDNS(20, "web.service", append(group[:9], 41, 42)...)
}

func TestJoinClonedHost(t *testing.T) {
	c := newJoinedCluster(t, 11)
	c.join(11, "server.secret", "-expect=1")
	clone := c.configure(21, "client.secret", "-node=original")
	clone.Start(t, "-node=clone")
	c.awaitDNS(21, "host-11.node", 11)
	awaitOutput(t, clone.Process, "/original' lacks permission 'node:write'")
	if got := c.run(11, "doctor"); !strings.Contains(strings.Join(strings.Fields(got.Out), " "), "runs under another name") {
		t.Errorf("doctor: %+v", got)
	}

	clone.Stop(t, syscall.SIGTERM)
	if err := os.RemoveAll(clone.DataDir()); err != nil {
		t.Fatal(err)
	}
	clone.flags = []string{"-node=clone"}
	c.setUp(clone)
	clone.Start(t)
	c.awaitDNS(21, "clone.node", 21)
	c.await(11, "lan_ipv4", 2, "catalog", "nodes", "-detailed") // only the agent itself writes tagged addresses
}

func TestJoinGrowsReplacesAndRecoversServers(t *testing.T) {
	c := newJoinedCluster(t, 11, 12, 13, 14)
	first := c.join(11, "server.secret", "-expect=1")
	c.await(11, "Success", 1, "kv", "put", "greeting", "hello")
	c.join(12, "server.secret")
	c.join(13, "server.secret")
	c.awaitVoters(11, 3)
	first.flags = nil
	c.setUp(first)
	first.Stop(t, syscall.SIGTERM)
	first.Start(t)
	c.await(11, "hello", 1, "kv", "get", "greeting")

	c.join(14, "server.secret", "-expect=0")
	c.awaitVoters(14, 4)
	// The workstation reaches a server over HTTPS.
	c.must(11, "leave", fmt.Sprintf("-http-addr=https://127.0.0.11:%d", c.https), "-ca-file=servers.pem", "-tls-server-name=server.dc1.consul")
	first.Wait(t)
	delete(c.hosts, 11)
	c.awaitVoters(14, 3)

	// All servers are lost. A host that joined after the snapshot keeps working.
	c.await(14, "Saved", 1, "snapshot", "save", "backup.snap")
	c.join(21, "client.secret")
	c.awaitDNS(21, "host-21.node", 21)
	for n := 12; n <= 14; n++ {
		c.remove(n, syscall.SIGKILL)
	}
	recovered := c.configure(12, "server.secret")
	if err := os.Mkdir(recovered.DataDir(), 0o700); err != nil {
		t.Fatal(err)
	}
	c.must(12, "operator", "raft", "recover", "-snapshot=backup.snap", "-write", recovered.DataDir())
	recovered.Start(t)
	c.await(12, "hello", 1, "kv", "get", "greeting")
	c.join(13, "server.secret")
	c.join(14, "server.secret")
	c.awaitVoters(12, 3)
	c.await(21, "hello", 1, "kv", "get", "greeting")
	c.expectNewHostWorks(22)
}

func TestJoinReplacesEverySecret(t *testing.T) {
	c := newJoinedCluster(t, 11, 12, 13)
	for n := 11; n <= 13; n++ {
		c.join(n, "server.secret")
	}
	c.join(21, "client.secret")
	c.awaitVoters(11, 3)
	c.awaitDNS(21, "host-21.node", 21)
	read := func(secret string) string { return c.token(11, "read", "-self", "-token="+secret).AccessorID }

	t.Log("the management token")
	oldRoot, newRoot := c.field("management"), c.token(11, "create", "-policy-name=global-management").SecretID
	c.write(filepath.Join(c.dir, "root.token"), newRoot)
	c.edit("management", newRoot)
	c.must(11, "acl", "token", "delete", "-accessor-id="+read(oldRoot)) // the servers still have it in their files
	c.must(11, "operator", "raft", "transfer-leader")
	c.await(11, "Success", 1, "kv", "put", "greeting", "hello")
	c.publish()

	t.Log("the join token")
	old := read(c.field("token"))
	next := c.token(11, "clone", "-accessor-id="+old)
	c.edit("token", next.SecretID)
	c.publish()
	c.must(11, "acl", "token", "delete", "-accessor-id="+old)
	c.expectNewHostWorks(22)
	if got := c.token(11, "read", "-accessor-id="+next.AccessorID[:8]+"/Host-21"); got.AccessorID != next.AccessorID+"/host-21" {
		t.Errorf("reading a node token: %+v", got)
	}

	t.Log("a deleted join token")
	c.must(11, "acl", "token", "delete", "-accessor-id="+next.AccessorID)
	c.awaitDNS(21, "host-21.node")
	c.token(11, "create", "-secret="+next.SecretID, "-policy-name=join")
	c.awaitDNS(21, "host-21.node", 21)

	t.Log("the gossip key")
	fresh := c.another("dc1", 11)
	c.must(11, "keyring", "-install="+fresh.field("gossip_key"))
	c.must(11, "keyring", "-use="+fresh.field("gossip_key"))
	c.must(11, "keyring", "-remove="+c.field("gossip_key"))
	c.edit("gossip_key", fresh.field("gossip_key"))
	c.publish()
	c.expectNewHostWorks(23)

	t.Log("the servers' key")
	for i, round := range [][2]string{{"certificate", c.field("certificate") + fresh.field("certificate")}, {"key", fresh.field("key")}, {"certificate", fresh.field("certificate")}} {
		c.edit(round[0], round[1])
		c.publish()
		c.expectNewHostWorks(24 + i)
	}
	for ca, want := range map[string]int{filepath.Join(fresh.dir, "servers.pem"): 0, "servers.pem": 1} {
		if got := c.run(11, "members", fmt.Sprintf("-http-addr=https://127.0.0.11:%d", c.https), "-ca-file="+ca, "-tls-server-name=server.dc1.consul"); got.Code != want {
			t.Errorf("HTTPS with %s: %+v", ca, got)
		}
	}
	if got := c.run(11, "acl", "token", "read", "-self", "-token="+oldRoot); !strings.Contains(got.Err, "ACL not found") {
		t.Errorf("the deleted management token: %+v", got)
	}
}

func TestJoinSecondDatacenter(t *testing.T) {
	one := newJoinedCluster(t, 11)
	one.join(11, "server.secret", "-expect=1")
	one.await(11, "Success", 1, "kv", "put", "greeting", "hello")

	two := one.another("dc2", 12)
	for _, name := range []string{"gossip_key", "token", "management"} {
		two.edit(name, one.field(name))
	}
	two.write(filepath.Join(two.dir, "root.token"), one.field("management"))
	both := one.field("certificate") + two.field("certificate")
	one.edit("certificate", both)
	two.edit("certificate", both)
	one.publish()
	one.must(11, "acl", "policy", "create", "-name=replication", `-rules=acl = "write"`)
	server := two.configure(12, "server.secret", "-expect=1")
	two.write(filepath.Join(server.Dir, "config/wan.hcl"), fmt.Sprintf(`retry_join_wan = ["127.0.0.11:%d"] primary_datacenter = "dc1"
		acl { enable_token_replication = true tokens { replication = %q } }`, one.ports.WAN, one.token(11, "create", "-policy-name=replication").SecretID))
	server.Start(t)
	two.join(22, "client.secret")

	two.awaitDNS(22, "host-11.node.dc1", 11)
	one.awaitDNS(11, "host-22.node.dc2", 22)
	two.await(22, "hello", 1, "kv", "get", "-datacenter=dc1", "greeting")
	if strings.Contains(server.Output(), "has no effect") {
		t.Errorf("the generated settings cause a warning:\n%s", server.Output())
	}
}

// A cluster with a certificate for each host admits a client agent with a secret.
func TestJoinAClusterWithACA(t *testing.T) {
	c := newJoinedCluster(t, 11)
	server := c.configure(11, "server.secret")
	c.must(11, "tls", "bootstrap", "-acl", "-servers=host-11", "cluster")
	server.Flags = []string{"-config-dir=" + filepath.Join(c.dir, "cluster/host-11"), "-config-file=" + filepath.Join(server.Dir, "config/site.hcl"), "-https-port=-1"}
	server.Start(t, "-server", "-bootstrap-expect=1", "-bind="+server.IP, "-hcl=tls { internal_rpc { verify_incoming = false } }")
	c.await(11, "SecretID", 1, "acl", "bootstrap", "root.token")
	c.must(11, "acl", "policy", "create", "-name=join", `-rules=node_prefix "" { policy = "write" } service_prefix "" { policy = "read" } query_prefix "" { policy = "read" }`)
	c.edit("token", c.token(11, "create", "-policy-name=join").SecretID)
	c.edit("gossip_key", strings.TrimSpace(readPage(t, filepath.Join(c.dir, "cluster/gossip.key"))))
	c.edit("certificate", readPage(t, filepath.Join(c.dir, "cluster/consul-agent-ca.pem")))
	c.join(21, "client.secret")
	c.awaitDNS(21, "host-21.node", 21)
}

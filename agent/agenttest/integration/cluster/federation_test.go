package cluster_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/agent/transport/method"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/agent/transport/rpc/rpctest"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv/znode"
)

// expectReply repeats an HTTP request, or a DNS query such as "SRV name.", until the reply
// contains every part. It returns the HTTP body. Whitespace is ignored.
func expectReply(t *testing.T, a *agenttest.Agent, request, payload string, parts ...string) (body string) {
	t.Helper()
	compact := strings.NewReplacer(" ", "", "\t", "", "\n", "").Replace
	method, target, _ := strings.Cut(request, " ")
	agenttest.Eventually(t, request+" on "+a.Name, func() error {
		var got string
		if qtype, ok := dns.StringToType[method]; ok {
			got = fmt.Sprint(a.Exchange("udp", new(dns.Msg).SetQuestion(target, qtype)))
		} else {
			status, text, err := a.Do(t.Context(), method, target, strings.NewReader(payload))
			got, body = fmt.Sprintf("HTTP %d %s %v", status, text, err), text
		}
		for _, part := range parts {
			if !strings.Contains(compact(got), compact(part)) {
				return fmt.Errorf("%q is not in %s", part, got)
			}
		}
		return nil
	})
	return body
}

func TestRemoteRequests(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testRemoteRequests)
}

func testRemoteRequests(t *testing.T) {
	f := agenttest.StartFederation(t, 2, 1, 0)
	server, target := f[0].Servers[0], f[1].Servers[0]
	client := f[0].AddClient("c1", agenttest.HCL(`translate_wan_addrs = true`))
	register := func(datacenter, status string) {
		expectReply(t, client, "PUT /v1/catalog/register", fmt.Sprintf(`{"Datacenter": %q, "Node": "n", "Address": "10.0.0.2", "TaggedAddresses": {"wan": "192.0.2.2"},
			"Service": {"Service": "web", "Port": 80, "TaggedAddresses": {"wan": {"Port": 8080}}}, "Check": {"Name": "up", "Status": %q}}`, datacenter, status), "HTTP 200")
	}
	register("dc2", "passing")
	expectReply(t, server, "POST /v1/query", `{"Name": "q", "Service": {"Service": "web", "Failover": {"NearestN": 1}}}`, "HTTP 200")

	for _, a := range []*agenttest.Agent{server, client} {
		for _, tt := range [][]string{ // request, payload, parts of the reply
			{"GET /v1/catalog/datacenters", "", `["dc1","dc2"]`},
			{"PUT /v1/kv/a?dc=dc2", a.Name, "HTTP 200 true"},
			{"GET /v1/kv/a?dc=dc2&raw&consistent", "", "HTTP 200 " + a.Name},
			{"GET /v1/kv/a?dc=dc2&raw&index=9999&wait=1ms", "", "HTTP 200 " + a.Name},
			{"GET /v1/kv/a", "", "HTTP 404"},
			{"GET /v1/kv/a?dc=DC2", "", "HTTP 500 No path to datacenter"},
			{"PUT /v1/txn?dc=dc2", `[{"Node": {"Verb": "get", "Node": {"Node": "n"}}}]`, `"Address":"10.0.0.2","Datacenter":"dc2"`},
			{"PUT /v1/session/create?dc=dc2", `{"Node": "n", "NodeChecks": []}`, "HTTP 200"},
			{"GET /v1/health/service/web?dc=dc2&cached", "", `"Datacenter":"dc2"`},
			{"GET /v1/health/service/web?cached", "", "HTTP 200 []"},
			{"GET /v1/catalog/why/web?dc=dc2", "", `"Datacenter":"dc2"`},
			{"GET /v1/agent/why/dns/q.query.consul", "", "failed over", `"Answered":true`},
			{"GET /v1/status/leader?dc=dc2", "", target.ServerAddr()},
			{"GET /v1/operator/raft/configuration?dc=dc2", "", target.NodeID()},
			{"GET /v1/operator/usage?global=true", "", `"dc1":`, `"dc2":`},
			{"PUT /v1/event/fire/from-" + a.Name + "?dc=dc2", "x", "HTTP 200"},
			{"GET /v1/event/list?dc=dc9", "", "HTTP 200 []"},
			{"GET /v1/query/q/execute", "", `"Node":"n"`, `"Datacenter":"dc2","PeerName":"","Failovers":1`},
			{"GET /v1/query/q/execute?dc=dc2", "", "HTTP 404"},
			{"A web.service.consul.", "", "NXDOMAIN"},
			{"A db.service.dc2.consul.", "", "NXDOMAIN"},
			{"A web.service.dc9.consul.", "", "NXDOMAIN"},
		} {
			expectReply(t, a, tt[0], tt[1], tt[2:]...)
		}
		expectReply(t, target, "GET /v1/event/list", "", "from-"+a.Name)
	}

	// Only the client agent translates addresses to WAN addresses. It does so after it has applied
	// the filter, which therefore sees the LAN address.
	for _, path := range []string{"catalog/nodes?filter=Address==%2210.0.0.2%22&", "catalog/service/web?", "catalog/node/n?", "catalog/node-services/n?", "health/service/web?"} {
		expectReply(t, client, "GET /v1/"+path+"dc=dc2", "", `"Address":"192.0.2.2"`)
		expectReply(t, server, "GET /v1/"+path+"dc=dc2", "", `"Address":"10.0.0.2"`)
	}
	expectReply(t, client, "GET /v1/query/q/execute", "", `"Address":"192.0.2.2"`, `"Port":8080,"Weights"`)
	expectReply(t, client, "A n.node.dc2.dc.consul.", "", "A 192.0.2.2")
	for _, name := range []string{"web.service.DC2.consul.", "q.query.consul."} {
		expectReply(t, server, "SRV "+name, "", "80 n.node.dc2.consul.", "A 10.0.0.2")
		expectReply(t, client, "SRV "+name, "", "8080 c0000202.addr.dc2.consul.", "A 192.0.2.2")
	}
	expectReply(t, target, "SRV q.query.dc1.consul.", "", "n.node.dc2.consul.")

	// The client's DNS cache follows remote health and returns to the local datacenter.
	register("dc2", "critical")
	expectReply(t, client, "A q.query.consul.", "", "NXDOMAIN")
	expectReply(t, client, "A web.service.dc2.consul.", "", "NXDOMAIN")
	register("dc1", "passing")
	expectReply(t, client, "SRV q.query.consul.", "", "80 n.node.dc1.consul.")

	snapshot := expectReply(t, client, "GET /v1/snapshot?dc=dc2", "", "HTTP 200")
	expectReply(t, target, "DELETE /v1/kv/a", "", "HTTP 200")
	expectReply(t, client, "PUT /v1/snapshot?dc=dc2", snapshot, "HTTP 200")
	expectReply(t, target, "GET /v1/kv/a", "", "HTTP 200")
	expectReply(t, server, "GET /v1/kv/a", "", "HTTP 404")

	if err := target.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, a := range []*agenttest.Agent{server, client} {
		expectReply(t, a, "GET /v1/kv/a?dc=dc2", "", "HTTP 500 Remote DC has no server currently reachable: dc2")
		expectReply(t, a, "A other.service.dc2.consul.", "", "SERVFAIL")
		expectReply(t, a, "GET /v1/health/service/web?dc=dc2&cached", "", `"Datacenter":"dc2"`)
		expectReply(t, a, "GET /v1/health/service/web?dc=dc2&cached&index=999999999&wait=1ms", "", `"Datacenter":"dc2"`)
		expectReply(t, a, "GET /v1/operator/usage?global=true", "", "HTTP 200")
	}
}

func TestRemoteAuthorizationAndTLS(t *testing.T) { agenttest.Virtual(t, testRemoteAuthorizationAndTLS) }

func testRemoteAuthorizationAndTLS(t *testing.T) {
	ca := certstest.NewAuthority(t, "ca")
	start := func(datacenter, certificate string) *agenttest.Agent {
		own := ca.Issue(t, certificate)
		return agenttest.Start(t, agenttest.Datacenter(datacenter), agenttest.Token(datacenter), agenttest.HCL(fmt.Sprintf(`
			acl { enabled = true, default_policy = "deny", tokens { initial_management = %q, agent_recovery = "recovery" } }
			tls { internal_rpc { ca_file = %q, cert_file = %q, key_file = %q, verify_incoming = true, verify_server_hostname = true } }`,
			datacenter, ca.Cert, own.Cert, own.Key)))
	}
	misnamed, target := start("dc1", "server.other.consul"), start("dc2", "server.dc2.consul")
	expectReply(t, misnamed, "PUT /v1/agent/join/"+target.WANAddr()+"?wan=1", "", "HTTP 200")
	expectReply(t, target, "GET /v1/status/leader?dc=dc1", "", "HTTP 500", "server.dc1.consul", "server.other.consul")

	// Each management token is valid only in its own datacenter. The datacenter that the request is
	// for checks the token, not the one that receives the request.
	for _, request := range []string{"PUT /v1/kv/a", "PUT /v1/event/fire/e", "GET /v1/snapshot", "GET /v1/operator/raft/configuration"} {
		expectReply(t, misnamed, request+"?dc=dc2&token=dc2", "", "HTTP 200")
	}
	for _, request := range []string{
		"PUT /v1/kv/a?", "PUT /v1/event/fire/e?", "GET /v1/snapshot?", "PUT /v1/snapshot?", "GET /v1/operator/raft/configuration?stale&",
		"DELETE /v1/operator/raft/peer?id=x&", "POST /v1/operator/raft/transfer-leader?", "GET /v1/operator/autopilot/health?", "GET /v1/operator/autopilot/state?",
	} {
		expectReply(t, misnamed, request+"dc=dc2&token=dc1", "", "HTTP 403")
		expectReply(t, misnamed, request+"dc=dc2&token=anonymous", "", "HTTP 403")
		expectReply(t, misnamed, request+"dc=dc2&token=recovery", "", "HTTP 403", "recovery token")
	}
}

func TestRemoteServersAreUnprivileged(t *testing.T) {
	agenttest.Virtual(t, testRemoteServersAreUnprivileged)
}

func testRemoteServersAreUnprivileged(t *testing.T) {
	a := agenttest.Start(t)
	d := rpctest.Dialer("other", a.ServerAddr(), nil)
	d.Cluster, d.Net = rpc.FixedCluster{1}, func(ctx context.Context, address string) (net.Conn, error) { return a.Dial(ctx, "tcp", address) }
	c := rpc.NewClient(rpc.ClientConfig{Dialer: d, Remote: true, Logger: slog.New(slog.DiscardHandler)})
	defer c.Close()
	expect := func(what string, want mvcc.Code, call func() error) {
		agenttest.Eventually(t, what, func() error {
			if err := call(); mvcc.CodeOf(err) != want {
				return fmt.Errorf("got %v, want code %d", err, want)
			}
			return nil
		})
	}
	for call, want := range map[byte]mvcc.Code{
		method.Status.Number: 0, method.State.Number: mvcc.Denied, method.Admit.Number: mvcc.Denied, method.Bootstrap.Number: mvcc.Denied,
		method.Keepalive.Number: mvcc.Denied, method.Committed.Number: mvcc.Denied, method.Relay.Number: mvcc.Invalid,
	} {
		expect(fmt.Sprintf("RPC %#x", call), want, func() error {
			return c.Query(t.Context(), a.NodeID(), &rpc.QueryRequest{Forwarded: true, Query: []byte{call}}, func(rpc.Reply) error { return nil })
		})
	}
	command, err := state.Encode(&znode.Connect{}, 1, mvcc.Origin{})
	if err != nil {
		t.Fatal(err)
	}
	expect("a command reserved for servers", mvcc.Denied, func() error {
		_, err := c.Apply(t.Context(), a.NodeID(), &rpc.ApplyRequest{Forwarded: true, Command: command})
		return err
	})
}

// BenchmarkRemoteRead reports the duration of a read in WAN round trips.
func BenchmarkRemoteRead(b *testing.B) {
	const delay = 40 * time.Millisecond // in each direction
	f := agenttest.StartFederation(b, 2, 1, 0)
	a := f[0].Servers[0]
	a.Put(b, "/v1/kv/a?dc=dc2", "value")
	f[0].Net.Delay(delay, 0)
	for b.Loop() {
		if _, err := a.ReadKey(b.Context(), "a", "&dc=dc2"); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(2*delay), "round-trips/op")
}

// checkReply sends "METHOD PATH", and compares the status and a part of the body.
func checkReply(t *testing.T, a *agenttest.Agent, request, body string, status int, part string) error {
	method, path, _ := strings.Cut(request, " ")
	code, text, err := a.Do(t.Context(), method, path, strings.NewReader(body))
	if err == nil && (code != status || !strings.Contains(text, part)) {
		err = fmt.Errorf("%s at %s: got %d %q, want %d with %q", request, a.Name, code, text, status, part)
	}
	return err
}

func wantReply(t *testing.T, a *agenttest.Agent, request, body string, status int, part string) {
	t.Helper()
	if err := checkReply(t, a, request, body, status, part); err != nil {
		t.Fatal(err)
	}
}

func awaitReply(t *testing.T, a *agenttest.Agent, request string, status int, part string) {
	t.Helper()
	agenttest.Eventually(t, "the response matches", func() error { return checkReply(t, a, request, "", status, part) })
}

func numberedGossipKey(n int) string {
	return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "gossip key no. %d", n))
}

func TestWANPoolOverHTTP(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testWANPoolOverHTTP)
}

func testWANPoolOverHTTP(t *testing.T) {
	f := agenttest.StartFederation(t, 2, 1, 1, agenttest.HCL(fmt.Sprintf(
		`encrypt = %q gossip_wan { probe_interval = "200ms" suspicion_mult = 150 }`, numberedGossipKey(1))))
	server, client, remote := f[0].Servers[0], f[0].Clients[0], f[1].Servers[0]
	join := func(address string) string { return "PUT /v1/agent/join/" + address + "?wan=1" }
	wantReply(t, server, join(remote.WANAddr()), "", 200, "")
	wantReply(t, client, join(remote.WANAddr()), "", 500, "Must be a server to join WAN cluster")
	wantReply(t, server, join(remote.GossipAddr()), "", 500, "it is in a LAN gossip pool")
	wantReply(t, client, "GET /v1/agent/members?wan=1", "", 200, "null")
	wantReply(t, server, "GET /v1/agent/members?wan=1&segment=_all", "", 200, `"Name":"s1.dc2"`)
	if got := integration.Stats(t, server); got["consul"]["known_datacenters"] != "2" || got["serf_wan"]["members"] != "2" {
		t.Errorf("the stats are %v and %v", got["consul"], got["serf_wan"])
	}
	awaitReply(t, client, "GET /v1/coordinate/datacenters", 200, `{"Datacenter":"dc2","AreaID":"wan","Coordinates":[{"Node":"s1"`)

	const keyring = " /v1/operator/keyring"
	key := func(n int) string { return fmt.Sprintf(`{"Key":%q}`, numberedGossipKey(n)) }
	pool := func(wan bool, dc string, n int) string {
		return fmt.Sprintf(`{"WAN":%v,"Datacenter":%q,"Segment":"","Keys":{%[3]q:2},"PrimaryKeys":{%[3]q:2},"NumNodes":2}`, wan, dc, numberedGossipKey(n))
	}
	awaitReply(t, client, "GET"+keyring, 200, pool(false, "dc2", 1))
	wantReply(t, client, "PUT"+keyring, key(2), 500, "dc2 (LAN) error: 2/2 nodes reported failure")
	wantReply(t, client, "POST"+keyring, key(2), 200, "")
	wantReply(t, server, "PUT"+keyring, key(2), 200, "")
	wantReply(t, remote, "DELETE"+keyring, key(1), 200, "")
	wantReply(t, client, "GET"+keyring+"?dc=dc9", "", 200, "["+pool(true, "dc1", 2)+","+pool(false, "dc1", 2)+","+pool(false, "dc2", 2)+"]")

	wantReply(t, client, "POST"+keyring, key(3), 200, "")
	if err := remote.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		wantReply(t, client, method+keyring, key(3), 500, "dc2 (LAN) error: ")
	}
	wantReply(t, client, "PUT"+keyring, key(3), 500, "nothing was changed")
	wantReply(t, client, "GET"+keyring+"?local-only=true", "", 200, fmt.Sprintf(
		`[{"WAN":false,"Datacenter":"dc1","Segment":"","Keys":{%q:2,%q:2},"PrimaryKeys":{%[1]q:2},"NumNodes":2}]`, numberedGossipKey(2), numberedGossipKey(3)))

	wantReply(t, server, "PUT /v1/agent/force-leave/s1.dc2?wan=1", "", 200, "")
	awaitReply(t, client, "GET /v1/catalog/datacenters", 200, `["dc1"]`)
	wantReply(t, server, "GET /v1/agent/members?wan=1", "", 200, `"Status":3`)
	wantReply(t, client, "PUT"+keyring, key(3), 200, "")
}

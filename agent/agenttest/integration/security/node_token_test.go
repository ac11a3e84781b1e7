package security_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog/acl"
)

// The join token of the hosts in these tests.
var groupAccessor, groupSecret = integration.UUID(70), integration.UUID(71)

const groupRules = `node_prefix "" { policy = "write" } session_prefix "" { policy = "write" } service_prefix "" { policy = "read" }
	service "web" { policy = "write" } key_prefix "web/" { policy = "write" }`

func nodeToken(node string) string { return string(acl.NodeToken(acl.Secret(groupSecret), node)) }

// createGroup creates the join token. more has further JSON fields, each followed by a comma.
func createGroup(t *testing.T, a *agenttest.Agent, more string) {
	t.Helper()
	a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name": "join-web", "Rules": %q}`, groupRules))
	a.Put(t, "/v1/acl/token", fmt.Sprintf(`{%s"AccessorID": %q, "SecretID": %q, "Policies": [{"Name": "join-web"}]}`, more, groupAccessor, groupSecret))
}

// joinedHost adds the client agent "host", whose own tokens and test requests use its node token, and
// registers an instance of web there.
func joinedHost(t *testing.T, c *agenttest.Cluster, options ...agenttest.Option) *agenttest.Agent {
	t.Helper()
	own := nodeToken("host")
	options = append(integration.DefaultDeny(), options...)
	a := c.AddClient("host", append(options, agenttest.Token(own), agenttest.HCL(fmt.Sprintf(`acl { tokens { agent = %q dns = %[1]q } }`, own)))...)
	integration.AwaitResponse(t, a, `PUT /v1/agent/service/register {"Name": "web", "Port": 80}`, 200, "")
	integration.AwaitResponse(t, a, "GET /v1/health/service/web?passing", 200, `"Node":"host"`)
	return a
}

func TestNodeTokenLocksAndLeavesRecords(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, path := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...), filepath.Join(t.TempDir(), "audit.log")
		server, accessor := c.Servers[0], groupAccessor+"/host"
		createGroup(t, server, "")
		host := joinedHost(t, c, agenttest.HCL(fmt.Sprintf("audit_file = %q", path)))
		expect := func(a *agenttest.Agent, request string, status int, want string) string {
			t.Helper()
			body := integration.AwaitResponse(t, a, request, status, want)
			if strings.Contains(body, groupSecret) {
				t.Errorf("%s reveals the join token: %s", request, body)
			}
			return body
		}

		session := strings.Split(expect(host, "PUT /v1/session/create", 200, "ID"), `"`)[3]
		expect(host, "PUT /v1/kv/web/lock?acquire="+session, 200, "true")
		expect(host, "PUT /v1/session/destroy/"+session+"?token="+nodeToken("other"), 403, groupAccessor+"/other")
		expect(host, fmt.Sprintf(`PUT /v1/session/create {"Node": %q}`, server.Name), 403, "session:write")

		// A registration with the ID of another node would rename that node.
		var own struct{ Node struct{ ID string } }
		if err := server.GetJSON(t.Context(), "/v1/catalog/node/"+server.Name, &own); err != nil {
			t.Fatal(err)
		}
		expect(host, fmt.Sprintf(`PUT /v1/catalog/register {"Node": "host", "ID": %q, "Address": "192.0.2.1"}`, own.Node.ID), 403, "node:write")

		expect(server, "GET /v1/kv/web/lock?history", 200, accessor)
		expect(server, "GET /v1/consumers/web", 200, accessor)
		expect(host, "GET /v1/acl/token/self", 200, "Node token of host")
		expect(host, "GET /v1/acl/token/"+groupAccessor, 403, "acl:read")
		expect(server, "GET /v1/acl/token/"+accessor+"?expanded", 200, `"SecretID":"\u003chidden\u003e"`)
		expect(server, "GET /v1/acl/explain?resource=node&name=host&access=write&accessor="+accessor, 200, `"Allowed":true`)
		expect(server, "GET /v1/acl/explain?resource=node&name=other&access=write&accessor="+accessor, 200, `"Allowed":false`)
		for _, request := range []string{"DELETE /v1/acl/token/" + accessor, "PUT /v1/acl/token/" + accessor + " {}", "PUT /v1/acl/token/" + accessor + "/clone {}"} {
			expect(server, request, 400, "derived from the join token")
		}
		if code, body, _ := host.Do(t.Context(), "POST", "/v1/acl/logout", nil); code == 200 {
			t.Errorf("a node token has logged out: %s", body)
		}
		expect(host, "GET /v1/kv/web/lock", 200, session)

		if err := host.Stop(); err != nil {
			t.Fatal(err)
		}
		log, err := os.ReadFile(path)
		if text := string(log); err != nil || !strings.Contains(text, `"accessor_id":"`+accessor+`"`) || strings.Contains(text, nodeToken("host")) {
			t.Errorf("the audit log (%v):\n%s", err, text)
		}
	})
}

// When the join token expires, a host loses DNS and its xDS streams, and doctor names the cause.
func TestNodeTokenExpiresWithItsJoinToken(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...)
		createGroup(t, c.Servers[0], `"ExpirationTTL": "2m",`)
		host := joinedHost(t, c, agenttest.XDS())
		conn, err := grpc.NewClient("passthrough:///"+host.XDSAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return host.Dial(ctx, "tcp", address) }))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "x-consul-token", nodeToken("host")), 3*time.Minute)
		defer cancel()
		stream, err := discovery.NewAggregatedDiscoveryServiceClient(conn).StreamAggregatedResources(ctx)
		if err != nil {
			t.Fatal(err)
		}
		stream.Send(&discovery.DiscoveryRequest{TypeUrl: "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment", ResourceNames: []string{"web"}}) // Recv reports a failure
		if got, err := stream.Recv(); err != nil || len(got.Resources) != 1 || len(integration.Lookup(t, host, "web.service.consul.").Answer) != 1 {
			t.Fatalf("before the expiry: %v, %v", got, err)
		}

		if _, err := stream.Recv(); status.Code(err) != codes.Unauthenticated {
			t.Errorf("the stream ends with %v", err)
		}
		agenttest.Eventually(t, "DNS stops", func() error {
			reply := integration.Lookup(t, host, "web.service.consul.")
			return integration.Check(len(reply.Answer) == 0, "%v", reply)
		})
		for _, request := range []string{"GET /v1/operator/doctor", "GET /v1/agent/why/service/web?token=" + integration.ManagementToken} {
			at := map[bool]*agenttest.Agent{true: c.Servers[0], false: host}[strings.Contains(request, "doctor")]
			if body := integration.AwaitResponse(t, at, request, 200, "join token was deleted or has expired"); strings.Contains(body, "-identity=") {
				t.Errorf("%s advises a stored token: %s", request, body)
			}
		}
	})
}

// One host that sends requests in a loop must not use up the rate limit of the hosts of its group.
func TestNodeTokensHaveTheirOwnShareOfARateLimit(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		server := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
		createGroup(t, server, "")
		reloadWith(t, server, `limits { request_limits { mode = "enforcing" write_rate = 10 } }`)
		write := func(node string) bool {
			code, _, _ := server.Do(t.Context(), "PUT", "/v1/kv/web/a?token="+nodeToken(node), nil)
			return code == 200
		}
		limited := 0
		for n := range 1000 {
			time.Sleep(10 * time.Millisecond)
			if !write("loop") {
				limited++
			}
			if n > 200 && n%100 == 0 && !write("quiet") {
				t.Fatal("the quiet host was limited")
			}
		}
		if limited < 500 {
			t.Errorf("only %d writes of the loop were limited", limited)
		}
	})
}

func TestNodeTokenInSecondaryDatacenters(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		f := agenttest.StartFederation(t, 3, 1, 0, append(integration.DefaultDeny(), agenttest.In("dc2", secondaryOfDC1(true)), agenttest.In("dc3", secondaryOfDC1(false)))...)
		createGroup(t, f[0].Servers[0], "")
		register := func(node string) string {
			body, _ := json.Marshal(map[string]string{"Node": node, "Address": "192.0.2.1"})
			return "PUT /v1/catalog/register?token=" + nodeToken("host") + " " + string(body)
		}
		for _, c := range f[1:] {
			integration.AwaitResponse(t, c.Servers[0], register("host"), 200, "true")
			integration.AwaitResponse(t, c.Servers[0], register("other"), 403, groupAccessor+"/host")
			integration.AwaitResponse(t, c.Servers[0], "GET /v1/acl/token/self?token="+nodeToken("host"), 200, `"SecretID":"`+nodeToken("host"))
			integration.AwaitResponse(t, c.Servers[0], "GET /v1/acl/explain?resource=node&name=other&access=write&accessor="+groupAccessor+"/host", 200, `"Allowed":false`)
		}
		integration.AwaitResponse(t, f[0].Servers[0], "DELETE /v1/acl/token/"+groupAccessor, 200, "true")
		time.Sleep(time.Minute) // longer than acl.token_ttl
		for _, c := range f[1:] {
			integration.AwaitResponse(t, c.Servers[0], register("host"), 403, "ACL not found")
		}
	})
}

// A host that was stopped during the deletion and a restore must not take its token for lost.
func TestDeletionOfAJoinTokenCoversItsNodeTokens(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...)
		server := c.Servers[0]
		createGroup(t, server, "")
		server.Put(t, "/v1/agent/service/register", `{"Name": "db"}`)
		host := joinedHost(t, c, agenttest.OnDisk(t.TempDir()))
		agenttest.Eventually(t, "DNS has db", func() error {
			return integration.Check(len(integration.Lookup(t, host, "db.service.consul.").Answer) == 1, "no answer")
		})
		snapshot := integration.AwaitResponse(t, server, "GET /v1/snapshot", 200, "")
		if err := host.Stop(); err != nil {
			t.Fatal(err)
		}
		integration.AwaitResponse(t, server, "DELETE /v1/acl/token/"+groupAccessor, 200, "true")
		server.Put(t, "/v1/snapshot", snapshot)
		host.Renew(agenttest.Token(integration.ManagementToken)) // the test waits for the agent with this token
		agenttest.Eventually(t, "DNS stops", func() error {
			reply := integration.Lookup(t, host, "db.service.consul.")
			return integration.Check(len(reply.Answer) == 0, "%v", reply)
		})
	})
}

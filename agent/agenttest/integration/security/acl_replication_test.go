package security_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// secondaryOfDC1 makes dc1 the primary datacenter.
func secondaryOfDC1(tokens bool) agenttest.Option {
	return agenttest.HCL(fmt.Sprintf(`primary_datacenter = "dc1" acl { enable_token_replication = %v tokens { replication = %q } }`, tokens, integration.ManagementToken))
}

// TestACLReplication covers the path through HTTP and RPC. Package secondary tests timing and
// failures with a simulated clock.
func TestACLReplication(t *testing.T) { agenttest.Virtual(t, testACLReplication) }

func testACLReplication(t *testing.T) {
	f := agenttest.StartFederation(t, 3, 1, 0, append(integration.DefaultDeny(), agenttest.In("dc2", secondaryOfDC1(true)), agenttest.In("dc3", secondaryOfDC1(false)))...)
	primary, on, off := f[0].Servers[0], f[1].Servers[0], f[2].Servers[0]
	expect := func(a *agenttest.Agent, request string, status int, want string) string {
		t.Helper()
		return integration.AwaitResponse(t, a, request, status, want)
	}
	expect(off, "GET /v1/acl/replication?dc=dc1", 200, `"Enabled":false`)
	expect(primary, "GET /v1/acl/replication?dc=dc2&token=x", 200, `"Running":true,"SourceDatacenter":"dc1","ReplicationType":"tokens"`)
	expect(off, "GET /v1/acl/replication", 200, `"ReplicationType":"policies"`)
	expect(primary, "PUT /v1/acl/replication?reset", 200, "false")
	expect(on, "PUT /v1/acl/replication", 400, "?reset")
	expect(on, "PUT /v1/acl/replication?reset&token=anonymous", 403, "acl:write")
	expect(on, "PUT /v1/acl/replication?reset", 200, "true")
	expect(on, "PUT /v1/acl/bootstrap", 500, "ACL support disabled")

	global, local := integration.UUID(1), integration.UUID(2)
	create := func(secret string, local bool) string {
		return fmt.Sprintf(`PUT /v1/acl/token {"AccessorID":%q,"SecretID":%[1]q,"Local":%v,"Policies":[{"Name":"app"}],`+
			`"ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc3"]}]}`, secret, local)
	}
	expect(on, `PUT /v1/acl/policy {"Name":"app","Rules":"key \"k\" { policy = \"write\" }","Datacenters":["dc2"]}`, 200, "app")
	var created struct{ CreateTime, Hash string }
	if err := json.Unmarshal([]byte(expect(off, create(global, false), 200, global)), &created); err != nil {
		t.Fatal(err)
	}
	expect(on, create(local, true), 200, local)
	expect(off, create(local, true), 500, "Local tokens are disabled")
	expect(off, "GET /v1/acl/auth-methods", 500, "Token replication is required")
	for _, a := range []*agenttest.Agent{primary, on, off} {
		expect(a, "GET /v1/acl/token/self?token="+global, 200, fmt.Sprintf(`"CreateTime":%q,"Hash":%q`, created.CreateTime, created.Hash))
		expect(a, "PUT /v1/kv/k?dc=dc2&token="+global, 200, "true")
		expect(a, "PUT /v1/kv/k?dc=dc3&token="+global, 403, "key:write")
		expect(a, "GET /v1/acl/explain?resource=service&name=web&access=write&accessor="+global, 200, fmt.Sprint(`"Allowed":`, a == off))
	}
	expect(primary, "GET /v1/kv/k?token="+local, 403, "ACL not found")
	expect(primary, "GET /v1/kv/k?dc=dc2&token="+local, 200, "")
	expect(on, "GET /v1/kv/k?dc=dc1&token="+local, 403, "anonymous token")
	expect(on, "GET /v1/acl/tokens", 200, local)

	if err := primary.Stop(); err != nil {
		t.Fatal(err)
	}
	on.Renew()
	expect(on, "GET /v1/kv/k?token="+global, 200, "")
	expect(on, "GET /v1/kv/k?token=guess", 403, "ACL not found")
	expect(on, create(integration.UUID(3), true), 200, "")
	expect(on, create(integration.UUID(4), false), 500, `primary datacenter "dc1" is unavailable`)
	expect(off, "PUT /v1/kv/k", 200, "true")
	expect(off, "GET /v1/kv/k?token=guess", 403, "primary-dc-down")
}

func TestClusterWithOwnTokensNamesAPrimary(t *testing.T) {
	agenttest.Virtual(t, testClusterWithOwnTokensNamesAPrimary)
}

func testClusterWithOwnTokensNamesAPrimary(t *testing.T) {
	a := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Servers[0]
	before := integration.Grant(t, a, 1, `key "k" { policy = "write" }`)
	a.Renew(agenttest.HCL(`primary_datacenter = "elsewhere"`))
	integration.AwaitResponse(t, a, "GET /v1/acl/replication", 200, `"Enabled":true,"Running":false`)
	integration.AwaitResponse(t, a, "PUT /v1/acl/replication?reset", 500, "unavailable")
	for _, token := range []string{before, integration.Grant(t, a, 2, `key "k" { policy = "write" }`)} {
		integration.AwaitResponse(t, a, "PUT /v1/kv/k?token="+token, 200, "true")
	}
}

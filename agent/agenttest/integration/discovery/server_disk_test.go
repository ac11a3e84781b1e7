package discovery_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestServerWithoutALeaderServesItsDisk(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const rules, web = `service "web" { policy = "read" } node_prefix "" { policy = "read" }`, "GET /v1/health/service/web"
		options := append(integration.DefaultDeny(), agenttest.HCL(fmt.Sprintf(`acl { tokens { dns = %q } }`, integration.UUID(1))))
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 2, 1, options...), T: t}
		server, other, client := c.Servers[0], c.Servers[1], c.Clients[0]
		reader, deleted, expiring := integration.Grant(t, server, 1, rules), integration.Grant(t, server, 2, rules), integration.UUID(3)
		c.Put("/v1/acl/token", fmt.Sprintf(`{"SecretID": %q, "Policies": [{"Name": "policy-1"}], "ExpirationTTL": "150s"}`, expiring))
		for service, status := range map[string]string{"web": "passing", "secret": "passing", "down": "critical"} {
			c.Put("/v1/catalog/register", fmt.Sprintf(`{"Node": "host", "Address": "192.0.2.1", "Service": {"Service": %q}, "Check": {"Name": %[1]q, "ServiceID": %[1]q, "Status": %q}}`, service, status))
		}
		c.Expect("POST /v1/query", `{"Name": "q", "Service": {"Service": "web"}}`, 200, "")
		c.Put("/v1/kv/key", "value")
		c.Expect("DELETE /v1/acl/token/"+deleted, "", 200, "")
		c.StopAgent(other)
		c.StopAgent(server)
		time.Sleep(time.Minute)
		server.Rerun()
		c.ExpectAt(server, web+"?stale&token="+expiring, "", 200, "192.0.2.1") // it waits for the replay
		time.Sleep(30 * time.Second)

		for _, a := range []*agenttest.Agent{server, client} {
			for _, name := range []string{"web.service.consul.", "q.query.consul.", "host.node.consul."} {
				if m := integration.Lookup(t, a, name); len(m.Answer) != 1 {
					t.Errorf("%s at %s: %v", name, a.Name, m)
				}
			}
			for _, path := range []string{"health/service/web?", "health/service/web?index=99999&wait=1s&", "catalog/service/web?", "catalog/services?", "query/q/execute?"} {
				r := integration.Do(t, "GET", a.URL("/v1/"+path+"stale&token="+reader), "")
				age, _ := strconv.Atoi(r.Header.Get("X-Consul-LastContact"))
				if r.Code != 200 || r.Header.Get("X-Consul-KnownLeader") != "false" || age < 90_000 || age > 130_000 {
					t.Errorf("%s at %s: %+v", path, a.Name, r)
				}
			}
		}
		for _, request := range []string{
			web, web + "?consistent", web + "?max_stale=80s", web + "?stale&token=" + deleted, web + "?stale&tag=none",
			"GET /v1/health/service/secret?stale&token=" + reader, "GET /v1/health/service/down?stale&passing",
			"GET /v1/catalog/service/none?stale", "GET /v1/query/none/execute?stale", "GET /v1/kv/key?stale",
			web + "?stale&token=" + expiring,
		} {
			c.ExpectAt(server, request, "", 500, "No cluster leader")
		}
		if m := integration.Lookup(t, server, "none.node.consul."); m.Rcode != dns.RcodeServerFailure {
			t.Errorf("an unknown node: %v", m)
		}

		other.Rerun()
		c.Leader().Put(t, "/v1/catalog/deregister", `{"Node": "host"}`)
		time.Sleep(15 * time.Second)
		for _, a := range c.Agents() {
			if m := integration.Lookup(t, a, "web.service.consul."); m.Rcode != dns.RcodeNameError {
				t.Errorf("after the deregistration, at %s: %v", a.Name, m)
			}
		}
	})
}

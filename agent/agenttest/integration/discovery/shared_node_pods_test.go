package discovery_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestSharedSuccessorHasItsOwnHealth(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		pod := func(n int) {
			c.Put(integration.RegisterPath, fmt.Sprintf(`{"Name": "web", "Address": "192.0.2.%d", "Check": {"TTL": "10s"}}`, n))
		}
		pod(1)
		c.Put("/v1/agent/check/pass/service:web", "")
		c.Put("/v1/session/create", `{"ServiceChecks": [{"ID": "service:web"}]}`)
		pod(1)
		c.Resolves(1)
		pod(2)
		c.Resolves(0)
		c.Expect("GET /v1/catalog/why/web", "", 200, "replaced a passing instance")
		if text := c.Expect("GET /v1/session/list", "", 200, ""); strings.Contains(text, "apps") {
			t.Errorf("the predecessor's session remains: %s", text)
		}

		c.Put("/v1/agent/check/register", `{"Name": "extra", "ServiceID": "web", "TTL": "1h"}`)
		c.Put("/v1/agent/service/maintenance/web?enable=true", "")
		pod(3)
		c.Put("/v1/agent/check/pass/service:web", "")
		c.KeepsResolving(1, 9*time.Second)
		time.Sleep(3 * time.Second)
		c.Resolves(0)
	})
}

func TestSharedSessionOutlivesItsServer(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		member := c.Followers()[0]
		anywhere := integration.Grant(t, c.Leader(), 1, `session_prefix "" { policy = "write" }`)
		onServers := integration.Grant(t, c.Leader(), 2, `session_prefix "s" { policy = "write" }`)
		c.Expect("PUT /v1/session/create?token=anonymous", `{"TTL": "1h"}`, 403, "Permission denied")
		renewals := map[string]int{}
		for _, s := range []struct {
			token, body string
			shared      bool
		}{
			{anywhere, `{"TTL": "1h"}`, true}, {anywhere, `{"TTL": "1h", "NodeChecks": []}`, true},
			{onServers, `{"TTL": "1h"}`, false}, {anywhere, ``, false}, {anywhere, `{"TTL": "0s"}`, false},
			{anywhere, `{"TTL": "1h", "Node": "` + member.Name + `"}`, false},
			{anywhere, `{"TTL": "1h", "Checks": ["serfHealth"]}`, false}, {anywhere, `{"TTL": "1h", "NodeChecks": ["serfHealth"]}`, false},
		} {
			var created struct{ ID string }
			_ = json.Unmarshal([]byte(c.ExpectAt(member, "PUT /v1/session/create?token="+s.token, s.body, 200, "ID")), &created)
			node, status := member.Name, 404
			if s.shared {
				node, status = "apps", 200
			}
			c.Expect("GET /v1/session/node/"+node, "", 200, created.ID)
			renewals["PUT /v1/session/renew/"+created.ID+"?token="+s.token] = status
		}
		c.StopAgent(member)
		time.Sleep(20 * time.Second)
		for line, status := range renewals {
			c.Expect(line, "", status, "")
		}
	}, integration.DefaultDeny()...)
}

package discovery_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestSessionsFollowTheLaterRegistration(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0), T: t}
		url := agenttest.ServeHTTP(t, "target", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		deploy := func(n int) (session string) {
			c.Put(integration.RegisterPath, integration.WebInstance(n, fmt.Sprintf(`"CheckID": "health", "HTTP": "%s/%d", "Interval": "1s", "Status": "passing"`, url, n)))
			var created struct{ ID string }
			if err := json.Unmarshal([]byte(c.Expect("PUT /v1/session/create", `{"Checks": ["health"]}`, 200, "ID")), &created); err != nil {
				t.Fatal(err)
			}
			return created.ID
		}
		earlier, later := deploy(1), deploy(2)
		c.Resolves(2)
		c.Expect("GET /v1/session/info/"+earlier, "", 200, "[]")
		c.Put("/v1/agent/check/deregister/health", "")
		c.Put("/v1/agent/service/deregister/web-1", "")
		c.Expect("GET /v1/session/info/"+later, "", 200, later)
		deploy(2)
		c.Expect("GET /v1/session/info/"+later, "", 200, later)
	})
}

func TestReloadMovesACheckBetweenServicesWithTheirOwnTokens(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...).Leader()
		services := ""
		for n, name := range []string{"orders", "billing"} {
			token := integration.Grant(t, a, n+1, fmt.Sprintf(`service %q { policy = "write" }`, name))
			services += fmt.Sprintf("services { name = %q token = %q }\n", name, token)
		}
		for n, name := range []string{"orders", "billing"} {
			integration.Reload(t, a, services+fmt.Sprintf(`check { id = "health" name = "health" service_id = %q tcp = "192.0.2.1:80" interval = "1h" token = %q }`,
				name, integration.UUID(n+1)))
			integration.ExpectBody(t, a, "/v1/health/checks/"+name+"?token="+integration.ManagementToken, `"health"`)
		}
	})
}

package discovery_test

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestDrainNamesOnlyAReadableNode(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		const node, drain = "192.0.2.1", ` {"Service": "web", "ServiceID": "web", "Force": true}`
		registerExternal(t, c.Leader(), "web", node)
		for i, rules := range []string{`service "web" { policy = "write" }`, writesWeb} {
			token := "?token=" + integration.Grant(t, c.Leader(), i+1, rules)
			for _, request := range []string{"POST /v1/drain-preview" + token + drain, "PUT /v1/drains" + token + drain, "DELETE /v1/drains" + token + "&service=web&id=web "} {
				parts := strings.SplitN(request, " ", 3)
				status, body, err := c.Clients[0].Do(t.Context(), parts[0], parts[1], strings.NewReader(parts[2]))
				if status != 200 || strings.Contains(body, node) != (rules == writesWeb) {
					t.Errorf("%s with %s: got %d %s, %v", request, rules, status, body, err)
				}
			}
		}
	})
}

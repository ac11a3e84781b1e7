package discovery_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestWhyNamesServicesAtTheSameAddress(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...), T: t}
		for n, s := range []struct {
			name, address string
			port          int
		}{
			{"web", "", 80}, {"cart", "192.0.2.0", 80}, {"other-port", "192.0.2.0", 81}, {"other-host", "", 80},
			{"web", "127.0.0.1", 80}, {"other-loopback", "127.0.0.1", 80}, {"web", "192.0.2.99", 0}, {"no-port", "192.0.2.99", 0},
		} {
			c.Put("/v1/catalog/register", fmt.Sprintf(`{"Node": "n%d", "Address": "192.0.2.%[1]d", "Service": {"Service": %q, "Address": %q, "Port": %d}}`, n, s.name, s.address, s.port))
		}
		const why = "GET /v1/catalog/why/web"
		for n, more := range []string{``, `acl = "read" operator = "read"`} {
			token := integration.Grant(t, c.Leader(), n+1, `service "web" { policy = "read" } node_prefix "" { policy = "read" } `+more)
			if text := c.Expect(why+"?token="+token, "", 200, "n0"); strings.Contains(text, "cart") {
				t.Errorf("token %d sees a service that it may not read", n+1)
			}
		}
		if text := c.Expect(why, "", 200, "instance cart of service cart on n1 has the same address"); strings.Count(text, "same address") != 1 {
			t.Errorf("a false warning: %s", text)
		}
	})
}

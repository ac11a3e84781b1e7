package discovery_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/internal/integration"
	"github.com/muster-sd/muster/health/verdict"
)

func TestGracefulStopEndsWithAnAllClear(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1)
		server, host := c.Servers[0], c.Clients[0]
		start := func(tag string) {
			host.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": "db", "ID": %q, "Tags": [%[1]q],
				"Check": {"TTL": "1h", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"}}`, tag))
			awaitVerdict(t, host, time.Minute, verdict.OK, "", nil)
		}
		expect := func(level verdict.Level, vanished int) {
			t.Helper()
			awaitVerdict(t, host, 40*time.Second, level, "", nil)
			const metrics = "/v1/agent/metrics?format=prometheus"
			integration.ExpectBody(t, server, metrics, "\nmuster_services_unavailable 0")
			integration.ExpectBody(t, server, metrics, fmt.Sprint("\nmuster_services_vanished ", vanished))
		}
		start("primary")
		start("replica")
		for _, id := range []string{"primary", "replica"} { // the last instance of a tag, and then that of the service
			host.Put(t, "/v1/agent/check/fail/service:"+id+"?note=refused", "")
			time.Sleep(30 * time.Second)
			awaitVerdict(t, host, 0, verdict.Error, "", nil)
			host.Put(t, "/v1/agent/service/deregister/"+id, "")
			expect(verdict.OK, 0)
		}

		start("crashing")
		host.Put(t, "/v1/agent/check/fail/service:crashing?note=refused", "")
		time.Sleep(2 * time.Minute)
		expect(verdict.Warning, 1)
	})
}

package discovery_test

import (
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestDiagnosisOfSharedNodes(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const doctor, why = "GET /v1/operator/doctor", "GET /v1/catalog/why/web"
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 3, 0), T: t}
		member := c.Followers()[0]
		c.Only = member
		c.Put(integration.RegisterPath, integration.WebInstance(9, `"TTL": "1h"`))
		c.Put(integration.RegisterPath, `{"Name": "local"}`)
		c.Expect(doctor, "", 200, member.Name+" holds instances of other hosts, which leave DNS when it fails: web-9.")

		c.BecomeMember(member)
		c.DeployHTTP(1, "")
		c.Expect(doctor, "", 200, `\"local\" stays on `+member.Name)
		c.Put("/v1/agent/service/deregister/local", "")
		c.Put(integration.RegisterPath, `{"Name": "web", "ID": "web-9", "Address": "192.0.2.99", "Check": {"TTL": "1h"}}`) // it was critical
		if text := c.Expect(doctor, "", 200, ""); strings.Contains(text, "shared") {
			t.Errorf("a false alarm: %s", text)
		}
		c.Expect(why, "", 200, `"RunBy":"`+member.Name+`"`)
		c.Expect("GET /v1/agent/why/service/web-0", "", 200, "at any member of the shared node apps")
		time.Sleep(20 * time.Second) // for a whole interval of the metrics
		c.Expect("GET /v1/agent/metrics", "", 200, `shared.checks_running","Value":1,"Labels":{"node":"apps"}`)

		c.Put(integration.RegisterPath, `{"Name": "web", "ID": "web-0", "Address": "192.0.2.77", "Check": {"TTL": "1h"}}`)
		c.Put(integration.RegisterPath, `{"Name": "bare", "Address": "192.0.2.78"}`)
		c.StopAgent(member)
		c.Only = c.Leader()
		c.AwaitMembers(0)
		c.Expect(why, "", 200, "replaced a passing instance at 192.0.2.0:80")
		c.Expect(why, "", 200, "all members of the shared node apps are down")
		for _, finding := range []string{"the same ID: web-0.", "never fail: bare.", "All members of the shared node apps are down"} {
			c.Expect(doctor, "", 200, finding)
		}
	})
}

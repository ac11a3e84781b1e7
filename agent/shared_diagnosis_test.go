package agent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestDiagnosisOfSharedNodes(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const doctor, why = "GET /v1/operator/doctor", "GET /v1/catalog/why/web"
		c := &balanced{Cluster: agenttest.StartCluster(t, 3, 0), t: t}
		member := c.Followers()[0]
		c.only = member
		c.put(registerPath, webInstance(9, `"TTL": "1h"`))
		c.put(registerPath, `{"Name": "local"}`)
		c.expect(doctor, "", 200, member.Name+" holds instances of other hosts, which leave DNS when it fails: web-9.")

		c.becomeMember(member)
		c.deployHTTP(1, "")
		c.expect(doctor, "", 200, `\"local\" stays on `+member.Name)
		c.put("/v1/agent/service/deregister/local", "")
		c.put(registerPath, `{"Name": "web", "ID": "web-9", "Address": "192.0.2.99"}`) // it was critical
		if text := c.expect(doctor, "", 200, ""); strings.Contains(text, "shared") {
			t.Errorf("a false alarm: %s", text)
		}
		c.expect(why, "", 200, `"RunBy":"`+member.Name+`"`)
		c.expect("GET /v1/agent/why/service/web-0", "", 200, "at any member of the shared node apps")
		time.Sleep(20 * time.Second) // for a whole interval of the metrics
		c.expect("GET /v1/agent/metrics", "", 200, `shared.checks_running","Value":1,"Labels":{"node":"apps"}`)

		c.put(registerPath, `{"Name": "web", "ID": "web-0", "Address": "192.0.2.77"}`)
		c.put(registerPath, `{"Name": "bare", "Address": "192.0.2.78"}`)
		c.stop(member)
		c.only = c.Leader()
		c.awaitMembers(0)
		c.expect(why, "", 200, "replaced a passing instance at 192.0.2.0:80")
		c.expect(why, "", 200, "all members of the shared node apps are down")
		for _, finding := range []string{"the same ID: web-0.", "never fail: bare.", "All members of the shared node apps are down"} {
			c.expect(doctor, "", 200, finding)
		}
	})
}

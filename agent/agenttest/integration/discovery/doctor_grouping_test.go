package discovery_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestDoctorReportsADeadHostOnce(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 3, 1, agenttest.HCL(`autopilot { cleanup_dead_servers = false }`)), T: t}
		dead, client := c.Followers()[0], c.Clients[0]
		for _, name := range []string{"billing", "mail", "web"} {
			dead.Put(t, integration.RegisterPath, `{"Name": "`+name+`"}`)
		}
		register := func(name string, statuses ...string) {
			for i, status := range statuses {
				client.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": %q, "ID": "%[1]s%d", "Check": {"TTL": "1h", "Status": "passing"}}`, name, i))
				client.Put(t, fmt.Sprintf("/v1/agent/check/%s/service:%s%d?note=x", status, name, i), "")
			}
		}
		register("web", "pass")
		register("api", "pass", "pass", "fail")
		register("db", "pass", "fail", "fail")
		time.Sleep(5 * time.Second) // for the registrations to be synced
		others := []string{"warning service /api", "warning service /db"}
		integration.AwaitFindings(t, client, "", others...)
		if err := dead.Stop(); err != nil {
			t.Fatal(err)
		}

		effects := slices.Concat([]string{"error service /billing", "error service /mail", "error server " + dead.Name + "/", "warning quorum /"}, others)
		d := integration.AwaitFindings(t, client, "", append(effects, "warning member "+dead.Name+"/")...)
		var got []string
		for _, cause := range d.Causes {
			got = append(got, fmt.Sprint(cause.Severity, " ", cause.Kind, " ", cause.Services, " ", cause.Count))
		}
		if want := []string{"error node-failed [billing consul mail web] 5", "warning service-degraded [db] 1", "warning service-degraded [api] 1"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}

		// Skipping the finding about a failed node must not hide the findings about that failure's
		// effects.
		if d = integration.AwaitFindings(t, client, "?skip=node-failed,clock-skew", effects...); len(d.Causes) != len(effects) || d.Skipped["node-failed"] != 1 {
			t.Errorf("got %+v", d)
		}
		c.ExpectAt(client, "GET /v1/operator/doctor?skip=port", "", http.StatusBadRequest, `cannot skip "port"`)
	})
}

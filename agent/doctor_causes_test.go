package agent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestDoctorTellsDenialsApart(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0, controlled()...), t: t}
		reader := grant(t, c.Leader(), 1, `service_prefix "" { policy = "read" }`)
		c.StartClients("c", 1, agenttest.HCL(fmt.Sprintf(`services = [{name = "a"}, {name = "b", token = %q}, {name = "c", token = %q}]
			check { name = "misplaced" ttl = "1h" status = "passing" }`, uuid(2), reader)))
		time.Sleep(10 * time.Second)
		for _, cause := range []string{`\"a\" on c1. It has no token.`, `\"b\" on c1. Its token does not exist`, `\"c\" on c1. Its token lacks service:write.`, "has no service_id"} {
			c.expect("GET /v1/operator/doctor", "", 200, cause)
		}
	})
}

func TestDoctorReportsAServiceThatLeftWithItsAgent(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 1), t: t}
		client := c.Clients[0]
		c.put(registerPath, `{"Name": "spare"}`)
		for _, name := range []string{"only", "spare", "removed"} {
			client.Put(t, registerPath, `{"Name": "`+name+`"}`)
		}
		client.Put(t, "/v1/agent/service/deregister/removed", "")
		if err := client.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if text := c.expect("GET /v1/operator/doctor", "", 200, "Service only has had no instance"); strings.Count(text, "has had no instance") != 1 {
			t.Errorf("other services are reported too: %s", text)
		}
		c.put("/v1/agent/force-leave/c1?prune", "")
		time.Sleep(10 * time.Second)
		if text := c.expect("GET /v1/operator/doctor", "", 200, ""); strings.Contains(text, "has had no instance") {
			t.Errorf("the finding remains: %s", text)
		}
	})
}

func TestDoctorReportsAFlappingNode(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 1), t: t}
		await := func(status string) {
			c.Eventually("c1 is "+status, func() error {
				return check(strings.Contains(c.expect("GET /v1/health/node/c1", "", 200, ""), status), "it is not")
			})
		}
		for failures := 1; failures <= 3; failures++ {
			c.Net.Part([]string{"s1"}, []string{"c1"})
			await("critical")
			c.Net.Heal()
			await("passing")
			if text := c.expect("GET /v1/operator/doctor", "", 200, ""); strings.Contains(text, "is flapping") != (failures == 3) {
				t.Errorf("after %d failures: %s", failures, text)
			}
		}
	})
}

func TestDoctorReportsDeletedDataAndHostNames(t *testing.T) {
	dir := t.TempDir()
	agenttest.Virtual(t, func(t *testing.T) {
		c, a := &balanced{t: t}, agenttest.Start(t, agenttest.OnDisk(dir))
		a.Put(t, registerPath, `{"Name": "db", "Address": "db.example"}`)
		if err := os.Remove(filepath.Join(dir, "format")); err != nil {
			t.Fatal(err)
		}
		c.expectAt(a, "GET /v1/operator/doctor", "", 200, "has lost its data directory")
		c.expectAt(a, "GET /v1/operator/doctor", "", 200, "only to a CNAME: db at db.example")
	})
}

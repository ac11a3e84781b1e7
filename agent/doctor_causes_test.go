package agent_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestDoctorTellsDenialsApart(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0, controlled()...), t: t}
		reader := grant(t, c.Leader(), 1, `service_prefix "" { policy = "read" }`)
		c.StartClients("c", 1, agenttest.HCL(fmt.Sprintf(`services = [{name = "a"}, {name = "b", token = %q}, {name = "c", token = %q}]`, uuid(2), reader)))
		time.Sleep(10 * time.Second)
		for _, cause := range []string{`\"a\" on c1. It has no token.`, `\"b\" on c1. Its token does not exist`, `\"c\" on c1. Its token lacks service:write.`} {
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

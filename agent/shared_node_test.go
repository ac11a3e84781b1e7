package agent_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/shared"
)

func TestSharedTTL(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		c.Put(integration.RegisterPath, integration.WebInstance(1, integration.PassingTTL))
		if got := writes(c, func() {
			for n := range 2 {
				c.Put(fmt.Sprint("/v1/agent/check/pass/service:web-1?note=report", n), "")
				c.KeepsResolving(1, 7*time.Second)
				c.Put(integration.RegisterPath, integration.WebInstance(1, integration.PassingTTL))
				c.KeepsResolving(1, 7*time.Second)
			}
		}); len(got) != 0 {
			t.Errorf("reports and unchanged registrations led to the writes %q", got)
		}
		c.StopAgent(c.Leader())
		c.KeepsResolving(1, 9*time.Second) // the election has restarted the TTL

		c.Put("/v1/agent/check/pass/service:web-1?note=last", "")
		c.KeepsResolving(1, 9900*time.Millisecond)
		time.Sleep(time.Second)
		c.Resolves(0)
		c.Expect("GET /v1/agent/checks", "", 200, "TTL expired (last output before timeout follows): last")
		c.Put(integration.RegisterPath, integration.WebInstance(1, integration.PassingTTL))
		c.Resolves(0) // the state is kept
		c.Put("/v1/agent/check/pass/service:web-1", "")
		c.Resolves(1)
	}, agenttest.HCL(`disable_coordinates = true`))
}

func TestSharedOutputsAreBatched(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		for n := range 10 {
			c.Put(integration.RegisterPath, integration.WebInstance(n, integration.PassingTTL))
		}
		if got := writes(c, func() {
			for n := range 10 {
				c.Put(fmt.Sprintf("/v1/agent/check/pass/service:web-%d?note=new", n), "")
			}
			time.Sleep(6 * time.Second)
		}); len(got) > 2 {
			t.Errorf("ten outputs led to the writes %q", got)
		}
		c.Expect("GET /v1/agent/health/service/id/web-9", "", 200, `"new"`)
		time.Sleep(5 * time.Second)
		c.Resolves(0) // writing an output has not restarted the TTL
	}, agenttest.HCL(`disable_coordinates = true check_update_interval = "5s"`))
}

// writes returns the origins of the changes that are made while a function runs.
func writes(c *integration.Balanced, during func()) (origins []string) {
	before, _ := c.Leader().State()
	during()
	records, err := c.Leader().History().Since(before)
	if err != nil {
		c.T.Fatal(err)
	}
	for _, r := range records {
		if r.Origin.Endpoint != "anti-entropy" { // the servers sync their own nodes
			origins = append(origins, r.Origin.Endpoint)
		}
	}
	return origins
}

// A server stops after it has moved an instance to the shared node, but before it has deleted its
// local copy. The instance is deregistered meanwhile, and must not come back when the server
// restarts.
func TestMoveIsNotRepeatedAfterACrash(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 3, 0), T: t}
		s := c.Followers()[0]
		s.Put(t, integration.RegisterPath, `{"Name": "web", "Address": "192.0.2.1"}`)
		c.StopAgent(s)
		service := &catalog.Service{Name: "web", ID: "web", Address: "192.0.2.1"}
		move := &shared.Move{From: shared.Member{ID: s.NodeID(), Name: s.Name}, Register: shared.Register{Node: "apps", ServiceID: "web", Service: service}}
		if err := c.Leader().Apply(t.Context(), "", move); err != nil {
			t.Fatal(err)
		}
		c.Places("[{apps web}]")
		c.Put("/v1/catalog/deregister", `{"Node": "apps", "ServiceID": "web"}`)
		s.Rerun()
		c.KeepsResolving(0, 10*time.Second)
		c.ExpectAt(s, "GET /v1/agent/services", "", 200, "{}")

		s.Put(t, integration.RegisterPath, `{"Name": "web", "Address": "192.0.2.1"}`) // the receipt is gone
		c.Places("[{" + s.Name + " web}]")
	})
}

package agent_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/parallel"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health/shared"
)

// becomeMember sets shared_node on a running server.
func (c *balanced) becomeMember(a *agenttest.Agent) {
	c.t.Helper()
	cfg, err := a.Load(sharedApps)
	if err == nil {
		_, err = a.Reload(cfg)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// places checks the nodes and IDs of all instances of the service "web".
func (c *balanced) places(want string) {
	c.t.Helper()
	var instances []struct{ Node, ServiceID string }
	if err := c.Leader().GetJSON(c.t.Context(), "/v1/catalog/service/web", &instances); fmt.Sprint(instances) != want {
		c.t.Fatalf("got the instances %v (%v), want %s", instances, err, want)
	}
}

func TestSwitchToASharedNode(t *testing.T) {
	parallel.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 3, 0), t: t}
		const healthy = `"TTL": "1h", "Status": "passing"`
		s1, s2, s3 := c.Servers[0], c.Servers[1], c.Servers[2]
		for _, s := range c.Servers {
			s.Put(t, registerPath, webInstance(1, `"TTL": "1h"`))
		}
		s2.Put(t, "/v1/agent/check/pass/service:web-1", "") // only one of its copies has had a report
		s1.Put(t, registerPath, webInstance(2, healthy))
		s1.Put(t, "/v1/agent/service/maintenance/web-2?enable=true", "")
		s2.Put(t, registerPath, `{"Name": "web", "ID": "web-2", "Address": "192.0.2.22"}`)
		s2.Put(t, registerPath, `{"Name": "web", "ID": "web-3"}`)
		s2.Put(t, registerPath, webInstance(4, healthy))
		s2.Put(t, "/v1/session/create", `{"ServiceChecks": [{"ID": "service:web-4"}]}`)
		s3.Put(t, registerPath, webInstance(5, healthy))
		s3.Put(t, "/v1/agent/maintenance?enable=true", "")
		for _, s := range c.Servers {
			c.becomeMember(s)
			c.keepsResolving(4, 4*time.Second)
		}
		c.places("[{apps web-1} {apps web-2} {s2 web-2} {s2 web-3} {s2 web-4} {s3 web-1} {s3 web-5}]")
		c.expect("GET /v1/session/node/s2", "", 200, "service:web-4")

		// What has stayed still works, and moves once it can.
		s2.Put(t, "/v1/agent/check/fail/service:web-4", "")
		s2.Put(t, registerPath, webInstance(3, healthy))
		s3.Put(t, "/v1/agent/maintenance?enable=false", "")
		time.Sleep(12 * time.Second)
		c.places("[{apps web-1} {apps web-2} {apps web-3} {apps web-4} {apps web-5} {s2 web-2}]")
		c.resolves(4)
	})
}

func TestMoveKeepsInstancesVisibleToDNS(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0, append(controlled(), agenttest.HCL(`acl { tokens { dns = "`+uuid(1)+`" } }`))...), t: t}
		s := c.Servers[0]
		grant(t, s, 1, `service_prefix "" { policy = "read" } node "s1" { policy = "read" }`)
		for n := 2; n <= 3; n++ {
			s.Put(t, registerPath+"?token="+grant(t, s, n, `service "web" { policy = "write" }`), webInstance(n, `"TTL": "1h", "Status": "passing"`))
		}
		grant(t, s, 3, "")
		c.becomeMember(s)
		c.keepsResolving(2, 4*time.Second)
		grant(t, s, 1, `service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
		c.keepsResolving(2, 12*time.Second)
		c.places("[{apps web-2} {s1 web-3}]")
	})
}

// A server stops between a move and the deletion of its copy, and the instance is deregistered meanwhile.
func TestMoveIsNotRepeatedAfterACrash(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 3, 0), t: t}
		s := c.Followers()[0]
		s.Put(t, registerPath, `{"Name": "web", "Address": "192.0.2.1"}`)
		c.stop(s)
		service := &catalog.Service{Name: "web", ID: "web", Address: "192.0.2.1"}
		move := &shared.Move{From: shared.Member{ID: s.NodeID(), Name: s.Name}, Register: shared.Register{Node: "apps", ServiceID: "web", Service: service}}
		if err := c.Leader().Apply(t.Context(), "", move); err != nil {
			t.Fatal(err)
		}
		c.places("[{apps web}]")
		c.put("/v1/catalog/deregister", `{"Node": "apps", "ServiceID": "web"}`)
		s.Rerun()
		c.keepsResolving(0, 10*time.Second)
		c.expectAt(s, "GET /v1/agent/services", "", 200, "{}")

		s.Put(t, registerPath, `{"Name": "web", "Address": "192.0.2.1"}`) // the receipt is gone
		c.places("[{" + s.Name + " web}]")
	})
}

// A load balancer has left different states at two servers. The switch changes no DNS answer.
func TestSwitchWithDivergedCopies(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 2, 0), t: t}
		const healthy = `"TTL": "1h", "Status": "passing"`
		s1, s2 := c.Servers[0], c.Servers[1]
		for i, s := range c.Servers {
			for n := 1; n <= 3; n++ {
				s.Put(t, registerPath, webInstance(n, healthy))
			}
			s.Put(t, registerPath, webInstance(4+i, healthy+`, "CheckID": "alive"`))
			s.Put(t, registerPath, fmt.Sprintf(`{"Name": "web", "ID": "web-6", "Address": "192.0.2.6%d"}`, i))
		}
		s1.Put(t, "/v1/agent/service/maintenance/web-1?enable=true", "")
		s1.Put(t, "/v1/agent/check/fail/service:web-2?note=outdated", "")
		s2.Put(t, "/v1/agent/check/register", `{"Name": "extra", "ServiceID": "web-3", `+healthy+`}`)
		s1.Put(t, registerPath, webInstance(7, healthy))
		c.put("/v1/traffic/web", `{"Weights": [{"Node": "s1", "ServiceID": "web-7", "Weight": 0}]}`)
		for _, s := range c.Servers {
			c.becomeMember(s)
			c.keepsResolving(7, 4*time.Second)
		}
		c.expectAt(s1, "PUT /v1/agent/check/pass/extra", "", 200, "")
		c.expect("PUT "+registerPath, webInstance(8, healthy+`, "CheckID": "alive"`), 400, "another check on the server")

		s1.Put(t, "/v1/agent/service/deregister/web-1", "")
		s1.Put(t, "/v1/agent/check/pass/service:web-2", "")
		s2.Put(t, "/v1/agent/service/deregister/web-6?local", "")
		time.Sleep(12 * time.Second)
		c.places("[{apps web-2} {apps web-3} {apps web-6} {s1 web-4} {s1 web-7} {s2 web-5}]")
		c.expect("GET /v1/agent/service/web-6", "", 200, "192.0.2.60")
	})
}

func TestUnmovedTTLWithoutAQuorum(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 2, 0), t: t}
		c.only = c.Servers[0]
		c.put(registerPath, webInstance(1, `"TTL": "5s", "Status": "passing"`))
		c.put("/v1/session/create", `{"ServiceChecks": [{"ID": "service:web-1"}]}`)
		c.becomeMember(c.only)
		c.awaitMembers(1)
		c.stop(c.Servers[1])
		var reports sync.WaitGroup
		defer reports.Wait()
		for range 25 {
			reports.Go(func() { _, _, _ = c.only.Do(t.Context(), "PUT", "/v1/agent/check/pass/service:web-1", nil) })
			time.Sleep(time.Second)
			c.expect("GET /v1/agent/health/service/id/web-1", "", 200, "")
		}
	})
}

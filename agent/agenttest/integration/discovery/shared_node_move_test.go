package discovery_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestSwitchToASharedNode(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 3, 0), T: t}
		const healthy = `"TTL": "1h", "Status": "passing"`
		s1, s2, s3 := c.Servers[0], c.Servers[1], c.Servers[2]
		for _, s := range c.Servers {
			s.Put(t, integration.RegisterPath, integration.WebInstance(1, `"TTL": "1h"`))
		}
		s2.Put(t, "/v1/agent/check/pass/service:web-1", "") // only one of its copies has had a report
		s1.Put(t, integration.RegisterPath, integration.WebInstance(2, healthy))
		s1.Put(t, "/v1/agent/service/maintenance/web-2?enable=true", "")
		s2.Put(t, integration.RegisterPath, `{"Name": "web", "ID": "web-2", "Address": "192.0.2.22"}`)
		s2.Put(t, integration.RegisterPath, `{"Name": "web", "ID": "web-3"}`)
		s2.Put(t, integration.RegisterPath, integration.WebInstance(4, healthy))
		s2.Put(t, "/v1/session/create", `{"ServiceChecks": [{"ID": "service:web-4"}]}`)
		s3.Put(t, integration.RegisterPath, integration.WebInstance(5, healthy))
		s3.Put(t, "/v1/agent/maintenance?enable=true", "")
		for _, s := range c.Servers {
			c.BecomeMember(s)
			c.KeepsResolving(4, 4*time.Second)
		}
		c.Places("[{apps web-1} {apps web-2} {s2 web-2} {s2 web-3} {s2 web-4} {s3 web-1} {s3 web-5}]")
		c.Expect("GET /v1/session/node/s2", "", 200, "service:web-4")

		// The instances that could not move to the shared node still accept updates, and move as
		// soon as their obstacle is gone.
		s2.Put(t, "/v1/agent/check/fail/service:web-4", "")
		s2.Put(t, integration.RegisterPath, integration.WebInstance(3, healthy))
		s3.Put(t, "/v1/agent/maintenance?enable=false", "")
		time.Sleep(12 * time.Second)
		c.Places("[{apps web-1} {apps web-2} {apps web-3} {apps web-4} {apps web-5} {s2 web-2}]")
		c.Resolves(4)
	})
}

func TestMoveKeepsInstancesVisibleToDNS(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, append(integration.DefaultDeny(), agenttest.HCL(`acl { tokens { dns = "`+integration.UUID(1)+`" } }`))...), T: t}
		s := c.Servers[0]
		integration.Grant(t, s, 1, `service_prefix "" { policy = "read" } node "s1" { policy = "read" }`)
		for n := 2; n <= 3; n++ {
			s.Put(t, integration.RegisterPath+"?token="+integration.Grant(t, s, n, `service "web" { policy = "write" }`), integration.WebInstance(n, `"TTL": "1h", "Status": "passing"`))
		}
		integration.Grant(t, s, 3, "")
		c.BecomeMember(s)
		c.KeepsResolving(2, 4*time.Second)
		integration.Grant(t, s, 1, `service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
		c.KeepsResolving(2, 12*time.Second)
		c.Places("[{apps web-2} {s1 web-3}]")
	})
}

// Behind a load balancer, two servers have ended up with different states of the same instances.
// Switching both to a shared node must not change any DNS answer.
func TestSwitchWithDivergedCopies(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 2, 0), T: t}
		const healthy = `"TTL": "1h", "Status": "passing"`
		s1, s2 := c.Servers[0], c.Servers[1]
		for i, s := range c.Servers {
			for n := 1; n <= 3; n++ {
				s.Put(t, integration.RegisterPath, integration.WebInstance(n, healthy))
			}
			s.Put(t, integration.RegisterPath, integration.WebInstance(4+i, healthy+`, "CheckID": "alive"`))
			s.Put(t, integration.RegisterPath, fmt.Sprintf(`{"Name": "web", "ID": "web-6", "Address": "192.0.2.6%d"}`, i))
		}
		s1.Put(t, "/v1/agent/service/maintenance/web-1?enable=true", "")
		s1.Put(t, "/v1/agent/check/fail/service:web-2?note=outdated", "")
		s2.Put(t, "/v1/agent/check/register", `{"Name": "extra", "ServiceID": "web-3", `+healthy+`}`)
		s1.Put(t, integration.RegisterPath, integration.WebInstance(7, healthy))
		c.Put("/v1/traffic/web", `{"Weights": [{"Node": "s1", "ServiceID": "web-7", "Weight": 0}]}`)
		for _, s := range c.Servers {
			c.BecomeMember(s)
			c.KeepsResolving(7, 4*time.Second)
		}
		c.ExpectAt(s1, "PUT /v1/agent/check/pass/extra", "", 200, "")
		c.Expect("PUT "+integration.RegisterPath, integration.WebInstance(8, healthy+`, "CheckID": "alive"`), 400, "another check on the server")

		s1.Put(t, "/v1/agent/service/deregister/web-1", "")
		s1.Put(t, "/v1/agent/check/pass/service:web-2", "")
		s2.Put(t, "/v1/agent/service/deregister/web-6?local", "")
		time.Sleep(12 * time.Second)
		c.Places("[{apps web-2} {apps web-3} {apps web-6} {s1 web-4} {s1 web-7} {s2 web-5}]")
		c.Expect("GET /v1/agent/service/web-6", "", 200, "192.0.2.60")
	})
}

func TestUnmovedTTLWithoutAQuorum(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 2, 0), T: t}
		c.Only = c.Servers[0]
		c.Put(integration.RegisterPath, integration.WebInstance(1, `"TTL": "5s", "Status": "passing"`))
		c.Put("/v1/session/create", `{"ServiceChecks": [{"ID": "service:web-1"}]}`)
		c.BecomeMember(c.Only)
		c.AwaitMembers(1)
		c.StopAgent(c.Servers[1])
		var reports sync.WaitGroup
		defer reports.Wait()
		for range 25 {
			reports.Go(func() { _, _, _ = c.Only.Do(t.Context(), "PUT", "/v1/agent/check/pass/service:web-1", nil) })
			time.Sleep(time.Second)
			c.Expect("GET /v1/agent/health/service/id/web-1", "", 200, "")
		}
	})
}

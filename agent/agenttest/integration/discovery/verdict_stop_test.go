package discovery_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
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

func TestRemovalOfAFailedInstanceDoesNotEndTheOutage(t *testing.T) {
	for name, callerOf := range map[string]func(*agenttest.Cluster) *agenttest.Agent{
		"lookups at a server":       func(c *agenttest.Cluster) *agenttest.Agent { return c.Servers[0] },
		"lookups at a client agent": func(c *agenttest.Cluster) *agenttest.Agent { return c.Clients[0] },
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, 1, 1)
				server, host, caller := c.Servers[0], c.Clients[0], callerOf(c)
				lookUpFor := func(d time.Duration) {
					for range d / (5 * time.Second) {
						time.Sleep(5 * time.Second)
						integration.Lookup(t, caller, "shop.service.consul.")
					}
				}
				expect := func(level verdict.Level, text string, down int) {
					t.Helper()
					awaitVerdict(t, host, 0, level, text, nil)
					metrics := integration.AwaitResponse(t, server, "GET "+prometheusPath, http.StatusOK, "")
					if !strings.Contains(metrics, fmt.Sprintf("\nmuster_services_unavailable %d\n", down)) ||
						strings.Count(metrics, `muster_service_down{service="shop"} 1`) != down {
						t.Fatalf("got %q, want %d down", regexp.MustCompile(`(?m)^muster_service.*`).FindAllString(metrics, -1), down)
					}
				}
				const (
					shop   = `{"Name": "shop", "Check": {"TTL": "24h", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"}}`
					outage = "after a failure, but clients still look it up"
				)
				host.Put(t, integration.RegisterPath, shop)
				lookUpFor(time.Minute)
				expect(verdict.OK, "", 0)
				host.Put(t, "/v1/agent/check/fail/service:shop?note=refused", "")
				lookUpFor(55 * time.Second)
				expect(verdict.Error, "Service shop is down", 1)
				lookUpFor(80 * time.Second) // the instance is removed within 35 s, and its lookups count within another 40 s
				for range 4 {               // longer than MusterServiceDown is pending
					expect(verdict.Error, outage, 1)
					lookUpFor(45 * time.Second)
				}

				time.Sleep(2 * time.Minute) // the clients have stopped
				expect(verdict.Warning, "lost its last instance", 0)
				lookUpFor(45 * time.Second)
				expect(verdict.Error, outage, 1)

				host.Put(t, "/v1/traffic/shop", `{"Weights": [{"Weight": 0}]}`)
				lookUpFor(10 * time.Second)
				expect(verdict.OK, "", 0)
				integration.AwaitResponse(t, host, "DELETE /v1/traffic/shop", http.StatusOK, "")
				lookUpFor(45 * time.Second)
				expect(verdict.Error, outage, 1)

				host.Put(t, integration.RegisterPath, shop)
				lookUpFor(10 * time.Second)
				expect(verdict.OK, "", 0)
				host.Put(t, "/v1/agent/check/fail/service:shop?note=refused", "") // a graceful stop, despite the earlier failure
				lookUpFor(5 * time.Second)
				host.Put(t, "/v1/agent/service/deregister/shop", "")
				lookUpFor(time.Minute)
				expect(verdict.Warning, "clients still look it up", 0)
			})
		})
	}
}

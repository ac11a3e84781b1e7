package discovery_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestAliasSurvivesARestartWithoutServers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0), T: t}
		client := c.AddClient("c1", agenttest.HCL(`service { name = "web", address = "192.0.2.2", check { alias_node = "s1", deregister_critical_service_after = "1m" } }`))
		client.Put(t, integration.RegisterPath, integration.WebInstance(1, `"AliasNode": "s1", "DeregisterCriticalServiceAfter": "1m"`))
		time.Sleep(5 * time.Second)
		c.Resolves(2)
		c.StopAgent(c.Servers[0])
		time.Sleep(2 * time.Minute)
		c.StopAgent(client)
		client.Rerun()
		began := time.Now()
		c.ExpectAt(client, "GET /v1/agent/health/service/id/web", "", 200, "")
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("the request for the instance's health took %v", waited)
		}
		time.Sleep(3 * time.Minute)
		c.ExpectAt(client, "GET /v1/agent/health/service/id/web", "", 200, "")
		c.ExpectAt(client, "GET /v1/agent/health/service/id/web-1", "", 200, "")
		c.Servers[0].Rerun()
		c.KeepsResolving(2, 40*time.Second)
		c.ExpectAt(client, "GET /v1/agent/health/service/id/web", "", 200, "")
	})
}

// Release 0.8 did not save the result of an alias check. The first start after an upgrade therefore
// takes the check's status from the catalog.
func TestAliasSavesAnUnchangedFirstResult(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0), T: t}
		client := c.AddClient("c1", agenttest.HCL(`service { name = "web", address = "192.0.2.2", check { alias_node = "s1" } }`))
		time.Sleep(5 * time.Second)
		c.StopAgent(client)
		config, _ := client.Load()
		if err := os.RemoveAll(filepath.Join(config.DataDir, "checks", "state")); err != nil {
			t.Fatal(err)
		}
		client.Rerun()
		time.Sleep(time.Minute)
		c.StopAgent(c.Servers[0])
		c.StopAgent(client)
		client.Rerun()
		c.ExpectAt(client, "GET /v1/agent/health/service/id/web", "", 200, "")
	})
}

func TestIsolatedServersFailNoClientAgent(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 4), T: t}
		var clients []string
		for n, a := range c.Clients {
			a.Put(t, integration.RegisterPath, integration.WebInstance(n, `"TTL": "1h", "Status": "passing"`))
			clients = append(clients, a.Name)
		}
		time.Sleep(5 * time.Second)
		c.Net.Part([]string{"s1"}, clients)
		c.KeepsResolving(4, 2*time.Minute)
		c.Net.Heal()
		c.KeepsResolving(4, time.Minute)

		c.Net.Part([]string{"s1"}, clients)
		time.Sleep(4 * time.Minute)
		c.Put("/v1/agent/force-leave/c1", "")
		time.Sleep(time.Second)
		c.KeepsResolving(3, 50*time.Second)
		time.Sleep(time.Minute)
		c.Resolves(0)
	})
}

func TestSharedRemovalsPauseWhileMostAreSilent(t *testing.T) {
	testenv.Long(t)
	const reaped = `, "DeregisterCriticalServiceAfter": "1m"`
	ttls := func(c *integration.Balanced, from, to int, ttl string) {
		for n := from; n < to; n++ {
			c.Put(integration.RegisterPath, integration.WebInstance(n, `"Status": "passing", "TTL": "`+ttl+`"`+reaped))
		}
	}
	listed := func(c *integration.Balanced, after time.Duration, want int) {
		c.T.Helper()
		time.Sleep(after)
		if got := strings.Count(c.Expect("GET /v1/catalog/service/web", "", 200, ""), `"ServiceID"`); got != want {
			c.T.Fatalf("%d instances are registered, want %d", got, want)
		}
	}
	for name, story := range map[string]func(*integration.Balanced){
		"for an hour": func(c *integration.Balanced) {
			ttls(c, 0, 3, "5s")
			ttls(c, 3, 4, "1m") // TTLs do not pause
			listed(c, 2*time.Minute, 4)
			c.Resolves(0)
			listed(c, 59*time.Minute, 4)
			listed(c, 10*time.Second, 0)
		},
		"not anew after an election": func(c *integration.Balanced) {
			ttls(c, 0, 3, "5s")
			listed(c, 55*time.Minute, 3)
			c.AddServer("s2")
			for range 2 { // to the new server and back
				listed(c, time.Minute, 3)
				c.Expect("POST /v1/operator/raft/transfer-leader", "", 200, "")
			}
			listed(c, 3*time.Minute, 3)
			listed(c, 2*time.Minute, 0)
		},
		"until half report": func(c *integration.Balanced) {
			ttls(c, 0, 6, "5s")
			listed(c, 2*time.Minute, 6)
			ttls(c, 0, 3, "1h")
			for n := range 3 {
				c.Put(fmt.Sprint("/v1/agent/check/pass/service:web-", n), "")
			}
			listed(c, 55*time.Second, 6)
			listed(c, 10*time.Second, 3)
		},
		"not for two": func(c *integration.Balanced) {
			ttls(c, 0, 2, "5s")
			listed(c, 70*time.Second, 0)
		},
		"for timeouts": func(c *integration.Balanced) {
			c.DeployHTTP(3, reaped)
			c.Net.Part([]string{"s1"}, []string{"target"})
			listed(c, 2*time.Minute, 3)
			c.Resolves(0)
			c.Net.Heal()
			time.Sleep(10 * time.Second)
			c.Resolves(3)
		},
		"not for responses": func(c *integration.Balanced) {
			c.DeployHTTP(3, reaped).Status.Store(http.StatusGatewayTimeout)
			listed(c, 70*time.Second, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, agenttest.HCL(integration.SharedApps)), T: t}
				c.AwaitMembers(1)
				story(c)
			})
		})
	}
}

func TestRejoinNeedsALeaderAndANewConnection(t *testing.T) {
	for name, fault := range map[string]func(*integration.Balanced){
		"no quorum": func(c *integration.Balanced) {
			c.StopAgent(c.Leader())
		},
		"a partition": func(c *integration.Balanced) {
			c.Net.Part([]string{"c1"}, []string{"s1", "s2"})
		},
		"an expired certificate": func(c *integration.Balanced) {
			time.Sleep(time.Minute)
			c.ExpectAt(c.Clients[0], "GET /v1/catalog/nodes", "", 200, "c1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				ca := certstest.NewAuthority(t, "ca")
				own := ca.Issue(t, "server.dc1.consul", certstest.Until(time.Now().Add(time.Minute)))
				tls := agenttest.HCL(fmt.Sprintf(`tls { defaults { ca_file = %q, cert_file = %q, key_file = %q, verify_outgoing = true } }`, ca.Cert, own.Cert, own.Key))
				c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 2, 1, append(integration.DefaultDeny(), tls)...), T: t}
				if err := c.Clients[0].CheckRejoin(t.Context()); err != nil {
					t.Fatalf("before the fault: %v", err)
				}
				fault(c)
				time.Sleep(5 * time.Second)
				if c.Clients[0].CheckRejoin(t.Context()) == nil {
					t.Error("the agent would leave")
				}
			})
		})
	}
}

package discovery_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// onBothNodeTypes runs a test against a server whose registrations belong to its own node, and to a shared node.
func onBothNodeTypes(t *testing.T, test func(*testing.T, *integration.Balanced)) {
	for name, hcl := range map[string]string{"own": "", "shared": integration.SharedApps} {
		t.Run(name, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, agenttest.HCL(hcl)), T: t}
				if hcl != "" {
					c.AwaitMembers(1)
				}
				test(t, c)
			})
		})
	}
}

func TestInstanceThatStartsLateIsFound(t *testing.T) {
	onBothNodeTypes(t, func(t *testing.T, c *integration.Balanced) {
		var status, runs atomic.Int64
		status.Store(http.StatusServiceUnavailable)
		url := agenttest.ServeHTTP(t, "target", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			runs.Add(1)
			w.WriteHeader(int(status.Load()))
		}))
		c.Put(integration.RegisterPath, integration.WebInstance(1, fmt.Sprintf(`"HTTP": %q, "Interval": "1h", "SuccessBeforePassing": 2`, url)))
		c.KeepsResolving(0, 30*time.Second)
		status.Store(http.StatusOK)
		time.Sleep(21 * time.Second)
		c.Resolves(1)
		before := runs.Load()
		if time.Sleep(15 * time.Second); runs.Load() != before {
			t.Errorf("the check ran %d more times after it had passed", runs.Load()-before)
		}
	})
}

func TestInstanceIsNotRemovedBeforeItsFirstResult(t *testing.T) {
	onBothNodeTypes(t, func(t *testing.T, c *integration.Balanced) {
		url := agenttest.ServeHTTP(t, "target", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-time.After(100 * time.Second):
			case <-r.Context().Done():
			}
			w.WriteHeader(http.StatusServiceUnavailable)
		}))
		instance := integration.WebInstance(1, fmt.Sprintf(`"HTTP": %q, "Interval": "1h", "Timeout": "5m", "DeregisterCriticalServiceAfter": "1m"`, url))
		c.Put(integration.RegisterPath, instance)
		time.Sleep(time.Second)
		c.Put(integration.RegisterPath, instance) // restarts only the timers that run
		time.Sleep(155 * time.Second)
		c.Expect("GET /v1/agent/service/web-1", "", 200, "")
		time.Sleep(40 * time.Second)
		c.Expect("GET /v1/agent/service/web-1", "", 404, "")
	})
}

func TestClosedPortIsNoticedBeforeTheInterval(t *testing.T) {
	onBothNodeTypes(t, func(t *testing.T, c *integration.Balanced) {
		target := c.AddClient("target") // at the server's IP address
		c.Put(integration.RegisterPath, integration.WebInstance(1, fmt.Sprintf(`"TCP": %q, "Interval": "1h"`, target.HTTP)))
		time.Sleep(5 * time.Second)
		c.Resolves(1)
		c.StopAgent(target)
		time.Sleep(time.Second)
		c.Resolves(0)
	})
}

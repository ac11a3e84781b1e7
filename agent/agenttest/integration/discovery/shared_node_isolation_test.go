package discovery_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestSharedChecksBesideHungTargets(t *testing.T) {
	testenv.Long(t)
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		hung := agenttest.ServeHTTP(t, "hung", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
		checks := strings.Repeat(fmt.Sprintf(`,{"HTTP": %q, "Interval": "10m", "Timeout": "5m", "Status": "passing"}`, hung), 200)[1:]
		for n := range 5 { // more than the 256 slots of each member
			c.Put(integration.RegisterPath, fmt.Sprintf(`{"Name": "batch-%d", "Address": "192.0.2.200", "Checks": [%s]}`, n, checks))
		}
		time.Sleep(3 * time.Second)
		c.DeployHTTP(10, "")
		if text := c.Expect("GET /v1/health/state/critical", "", 200, ""); strings.Contains(text, "batch") {
			t.Error("an interrupted run has failed its check")
		}
		c.Net.Part([]string{"s1", "s2", "s3"}, []string{"target"})
		time.Sleep(5 * time.Second)
		c.Resolves(0)
	}, agenttest.HCL(`limits { memory_bytes = 268435456 }`))
}

// This test runs in virtual time, so its health checks dial only the in-memory network and reach no
// real address.
func TestSharedCheckDestinations(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		redirect := agenttest.ServeHTTP(t, "redirect", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, r.FormValue("to"), http.StatusFound)
		}))
		private := agenttest.ServeHTTP(t, "private", http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a check followed the redirect") }))
		instance := func(url string) string {
			return integration.WebInstance(1, fmt.Sprintf(`"HTTP": %q, "Interval": "1s"`, url))
		}
		configured, _ := c.Servers[0].Load()
		c.ExpectAt(c.Servers[0], "PUT "+integration.RegisterPath, instance("http://"+configured.HTTPAddrs[0]), 400, "a port of a Muster server")
		c.Put(integration.RegisterPath, instance(redirect+"/?to="+private))
		time.Sleep(2 * time.Second)
		c.Expect("GET /v1/health/state/critical", "", 200, "a loopback address")

		c.DeployHTTP(1, "")
		for _, s := range c.Servers {
			cfg, err := s.Load(`shared_node_check_cidrs = ["192.0.2.0/24"]`)
			if err == nil {
				_, err = s.Reload(cfg)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		c.Expect("GET /v1/agent/health/service/id/web-0", "", 503, "outside shared_node_check_cidrs")
	})
}

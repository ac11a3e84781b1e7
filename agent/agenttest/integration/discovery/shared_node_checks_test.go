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

func TestSharedCriticalInstancesAreRemoved(t *testing.T) {
	testenv.Long(t)
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		const reaped = `"TTL": "10s", "DeregisterCriticalServiceAfter": "1s"` // the minimum is a minute
		for n := range 3 {
			c.Put(integration.RegisterPath, integration.WebInstance(n, reaped))
			c.Put(integration.RegisterPath, integration.WebInstance(10+n, `"TTL": "1h", "Status": "passing"`)) // a healthy instance, without which removals would pause
		}
		time.Sleep(59 * time.Second)
		c.Put("/v1/agent/check/fail/service:web-0", "")
		c.Put("/v1/agent/check/pass/service:web-1", "")
		c.Put(integration.RegisterPath, integration.WebInstance(2, reaped))
		time.Sleep(4 * time.Second)
		for n, status := range []int{404, 200, 200} {
			c.Expect(fmt.Sprint("GET /v1/agent/service/web-", n), "", status, "")
		}
	})
}

func TestSharedTimersStandStillWithoutMembers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 3, 0), T: t}
		member := c.Followers()[0]
		c.BecomeMember(member)
		c.AwaitMembers(1)
		member.Put(t, integration.RegisterPath, integration.WebInstance(1, `"TTL": "3s", "Status": "passing"`))
		c.Net.Part([]string{member.Name}, []string{c.Leader().Name, c.Followers()[1].Name})
		c.KeepsResolving(1, 12*time.Second)
		c.AwaitMembers(0)
		c.Net.Heal()
		c.AwaitMembers(1)
		c.KeepsResolving(1, 2*time.Second)
		time.Sleep(4 * time.Second)
		c.Resolves(0)
	})
}

func TestSharedChecksOutliveTheirRunner(t *testing.T) {
	testenv.Long(t)
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		target := c.DeployHTTP(integration.BalancedChecks, "")
		target.RunsOnce(t, integration.BalancedChecks)
		c.StopAgent(c.Leader())
		c.KeepsResolving(integration.BalancedChecks, 15*time.Second)
		target.RunsOnce(t, integration.BalancedChecks)
		target.Status.Store(http.StatusInternalServerError)
		time.Sleep(3 * time.Second)
		c.Resolves(0)
	})
}

func TestSharedThresholdsSurviveAMove(t *testing.T) {
	testenv.Long(t)
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		target := c.DeployHTTP(20, `, "FailuresBeforeCritical": 20`)
		target.Status.Store(http.StatusInternalServerError)
		c.StopAgent(c.Followers()[0])
		c.KeepsResolving(20, 15*time.Second)
	})
}

func TestSharedCheckOfAnUnreachableTarget(t *testing.T) {
	testenv.Long(t)
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		const count = 20
		target := c.DeployHTTP(count, "")
		c.Net.Part([]string{"s1", "s2"}, []string{"target"})
		c.KeepsResolving(count, 10*time.Second)
		target.RunsOnce(t, count)

		c.Net.Part([]string{"s3"}, []string{"target"})
		time.Sleep(5 * time.Second)
		c.Resolves(0)

		c.Net.Mend("s1", "target") // a critical check is taken over too
		time.Sleep(10 * time.Second)
		c.Resolves(count)
	})
}

// While a member of a shared node is isolated, all of its checks fail. It must not report those
// failures when it reconnects.
func TestSharedChecksOfAnIsolatedMember(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 3, 0), T: t}
		member, others := c.Followers()[0], []string{c.Leader().Name, c.Followers()[1].Name, "target"}
		c.BecomeMember(member)
		c.AwaitMembers(1)
		c.Only = member
		c.DeployHTTP(10, "")
		for _, outage := range []time.Duration{3 * time.Second, 12 * time.Second} {
			c.Net.Part([]string{member.Name}, others)
			c.KeepsResolving(10, outage)
			c.Net.Heal()
			c.KeepsResolving(10, 10*time.Second)
		}
		c.AwaitMembers(1)
		c.Net.Part([]string{member.Name}, []string{"target"})
		time.Sleep(8 * time.Second)
		c.Resolves(0)
	})
}

func TestAliasOfASharedInstance(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, agenttest.HCL(integration.SharedApps)), T: t}
		const forever = `"TTL": "2562047h47m16s", "Status": "passing"`
		for n := range 200 {
			c.Put(integration.RegisterPath, integration.WebInstance(n, forever))
		}
		client := c.AddClient("c1", agenttest.HCL(`shared_node = ""`))
		client.Put(t, integration.RegisterPath, `{"Name": "proxy", "Check": {"AliasNode": "apps", "AliasService": "web-1"}}`)
		time.Sleep(5 * time.Second)
		before := c.Net.Received(client.Name)
		for _, step := range []struct {
			path   string
			status int
		}{{"check/fail/service:web-2", 200}, {"check/fail/service:web-1", 503}, {"check/pass/service:web-1", 200}, {"service/deregister/web-1", 503}, {"service/register", 200}} {
			c.Put("/v1/agent/"+step.path, integration.WebInstance(1, forever))
			time.Sleep(time.Second)
			c.ExpectAt(client, "GET /v1/agent/health/service/id/proxy", "", step.status, "")
		}
		if bytes := c.Net.Received(client.Name) - before; bytes > 30_000 {
			t.Errorf("the agent received %d bytes for five changes", bytes)
		}
	})
}

func TestSharedResultsFollowRenumberedChecks(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		register := func(names ...string) {
			for i, name := range names {
				names[i] = fmt.Sprintf(`{"Name": %q, "TTL": "1h"}`, name)
			}
			c.Put(integration.RegisterPath+"?replace-existing-checks",
				`{"Name": "web", "Address": "192.0.2.1", "Checks": [`+strings.Join(names, ",")+`]}`)
		}
		register("a", "b", "c")
		for n := range 3 {
			c.Put(fmt.Sprint("/v1/agent/check/pass/service:web:", n+1), "")
		}
		c.Put("/v1/agent/check/fail/service:web:3?note=broken", "")
		register("b", "c")
		c.KeepsResolving(0, time.Second)
		c.Expect("GET /v1/agent/checks", "", 200, "broken")

		c.Put("/v1/agent/check/pass/service:web:2", "")
		c.Resolves(1)
		c.Put("/v1/session/create", `{"Name": "holder", "ServiceChecks": [{"ID": "service:web:1"}]}`)
		register("c", "b")
		c.Expect("GET /v1/session/list", "", 200, "holder")
		register("c")
		c.KeepsResolving(1, time.Second)
	})
}

package agent_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/parallel"
)

func TestSharedTTL(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		c.put(registerPath, webInstance(1, passingTTL))
		if got := c.writes(func() {
			for n := range 2 {
				c.put(fmt.Sprint("/v1/agent/check/pass/service:web-1?note=report", n), "")
				c.keepsResolving(1, 7*time.Second)
				c.put(registerPath, webInstance(1, passingTTL))
				c.keepsResolving(1, 7*time.Second)
			}
		}); len(got) != 0 {
			t.Errorf("reports and unchanged registrations led to the writes %q", got)
		}
		c.stop(c.Leader())
		c.keepsResolving(1, 9*time.Second) // the election has restarted the TTL

		c.put("/v1/agent/check/pass/service:web-1?note=last", "")
		c.keepsResolving(1, 9900*time.Millisecond)
		time.Sleep(time.Second)
		c.resolves(0)
		c.expect("GET /v1/agent/checks", "", 200, "TTL expired (last output before timeout follows): last")
		c.put(registerPath, webInstance(1, passingTTL))
		c.resolves(0) // the state is kept
		c.put("/v1/agent/check/pass/service:web-1", "")
		c.resolves(1)
	}, agenttest.HCL(`disable_coordinates = true`))
}

func TestSharedOutputsAreBatched(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		for n := range 10 {
			c.put(registerPath, webInstance(n, passingTTL))
		}
		if got := c.writes(func() {
			for n := range 10 {
				c.put(fmt.Sprintf("/v1/agent/check/pass/service:web-%d?note=new", n), "")
			}
			time.Sleep(6 * time.Second)
		}); len(got) > 2 {
			t.Errorf("ten outputs led to the writes %q", got)
		}
		c.expect("GET /v1/agent/health/service/id/web-9", "", 200, `"new"`)
		time.Sleep(5 * time.Second)
		c.resolves(0) // writing an output has not restarted the TTL
	}, agenttest.HCL(`disable_coordinates = true check_update_interval = "5s"`))
}

func TestSharedCriticalInstancesAreRemoved(t *testing.T) {
	parallel.Long(t)
	withSharedNode(t, func(t *testing.T, c *balanced) {
		const reaped = `"TTL": "10s", "DeregisterCriticalServiceAfter": "1s"` // the minimum is a minute
		for n := range 3 {
			c.put(registerPath, webInstance(n, reaped))
		}
		time.Sleep(59 * time.Second)
		c.put("/v1/agent/check/fail/service:web-0", "")
		c.put("/v1/agent/check/pass/service:web-1", "")
		c.put(registerPath, webInstance(2, reaped))
		time.Sleep(4 * time.Second)
		for n, status := range []int{404, 200, 200} {
			c.expect(fmt.Sprint("GET /v1/agent/service/web-", n), "", status, "")
		}
	})
}

func TestSharedTimersStandStillWithoutMembers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 3, 0), t: t}
		member := c.Followers()[0]
		c.becomeMember(member)
		c.awaitMembers(1)
		member.Put(t, registerPath, webInstance(1, `"TTL": "3s", "Status": "passing"`))
		c.Net.Part([]string{member.Name}, []string{c.Leader().Name, c.Followers()[1].Name})
		c.keepsResolving(1, 12*time.Second)
		c.awaitMembers(0)
		c.Net.Heal()
		c.awaitMembers(1)
		c.keepsResolving(1, 2*time.Second)
		time.Sleep(4 * time.Second)
		c.resolves(0)
	})
}

func TestSharedChecksOutliveTheirRunner(t *testing.T) {
	parallel.Long(t)
	withSharedNode(t, func(t *testing.T, c *balanced) {
		target := c.deployHTTP(balancedChecks, "")
		target.runsOnce(t, balancedChecks)
		c.stop(c.Leader())
		c.keepsResolving(balancedChecks, 15*time.Second)
		target.runsOnce(t, balancedChecks)
		target.status.Store(http.StatusInternalServerError)
		time.Sleep(3 * time.Second)
		c.resolves(0)
	})
}

func TestSharedThresholdsSurviveAMove(t *testing.T) {
	parallel.Long(t)
	withSharedNode(t, func(t *testing.T, c *balanced) {
		target := c.deployHTTP(20, `, "FailuresBeforeCritical": 20`)
		target.status.Store(http.StatusInternalServerError)
		c.stop(c.Followers()[0])
		c.keepsResolving(20, 15*time.Second)
	})
}

func TestSharedCheckOfAnUnreachableTarget(t *testing.T) {
	parallel.Long(t)
	withSharedNode(t, func(t *testing.T, c *balanced) {
		const count = 20
		target := c.deployHTTP(count, "")
		c.Net.Part([]string{"s1", "s2"}, []string{"target"})
		c.keepsResolving(count, 10*time.Second)
		target.runsOnce(t, count)

		c.Net.Part([]string{"s3"}, []string{"target"})
		time.Sleep(5 * time.Second)
		c.resolves(0)

		c.Net.Mend("s1", "target") // a critical check is taken over too
		time.Sleep(10 * time.Second)
		c.resolves(count)
	})
}

// A member that was cut off from everything reports none of its failures when it returns.
func TestSharedChecksOfAnIsolatedMember(t *testing.T) {
	parallel.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 3, 0), t: t}
		member, others := c.Followers()[0], []string{c.Leader().Name, c.Followers()[1].Name, "target"}
		c.becomeMember(member)
		c.awaitMembers(1)
		c.only = member
		c.deployHTTP(10, "")
		for _, outage := range []time.Duration{3 * time.Second, 12 * time.Second} {
			c.Net.Part([]string{member.Name}, others)
			c.keepsResolving(10, outage)
			c.Net.Heal()
			c.keepsResolving(10, 10*time.Second)
		}
		c.awaitMembers(1)
		c.Net.Part([]string{member.Name}, []string{"target"})
		time.Sleep(8 * time.Second)
		c.resolves(0)
	})
}

func TestAliasOfASharedInstance(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0, agenttest.HCL(sharedApps)), t: t}
		const forever = `"TTL": "2562047h47m16s", "Status": "passing"`
		for n := range 200 {
			c.put(registerPath, webInstance(n, forever))
		}
		client := c.AddClient("c1", agenttest.HCL(`shared_node = ""`))
		client.Put(t, registerPath, `{"Name": "proxy", "Check": {"AliasNode": "apps", "AliasService": "web-1"}}`)
		time.Sleep(5 * time.Second)
		before := c.Net.Received(client.Name)
		for _, step := range []struct {
			path   string
			status int
		}{{"check/fail/service:web-2", 200}, {"check/fail/service:web-1", 503}, {"check/pass/service:web-1", 200}, {"service/deregister/web-1", 503}, {"service/register", 200}} {
			c.put("/v1/agent/"+step.path, webInstance(1, forever))
			time.Sleep(time.Second)
			c.expectAt(client, "GET /v1/agent/health/service/id/proxy", "", step.status, "")
		}
		if bytes := c.Net.Received(client.Name) - before; bytes > 30_000 {
			t.Errorf("the agent received %d bytes for five changes", bytes)
		}
	})
}

package discovery_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/api/apitype"
)

// recentDiagnosis returns the doctor's recent diagnosis, which callers share. It fails the test if
// the response is too slow for "muster status".
func recentDiagnosis(t *testing.T, a *agenttest.Agent, query string) (d apitype.Diagnosis) {
	t.Helper()
	began := time.Now()
	if err := a.GetJSON(t.Context(), "/v1/operator/doctor?recent"+query, &d); err != nil || time.Since(began) > 2800*time.Millisecond {
		t.Fatalf("after %v: %v", time.Since(began), err)
	}
	return d
}

func urgentKinds(d apitype.Diagnosis) (kinds string) {
	for _, c := range d.Causes {
		if c.Urgent {
			kinds += " " + c.Kind
		}
	}
	return strings.TrimSpace(kinds)
}

func TestCallersShareAnExaminationButNotTheirPermissions(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 1, integration.DefaultDeny()...)
		a := c.Clients[0]
		c.StartClients("host", 1, agenttest.HCL(`service { name = "billing" }`))
		const operator = `operator = "read" node_prefix "" { policy = "read" } `
		token := "&token=" + integration.Grant(t, a, 1, operator+`service_prefix "" { policy = "read" }`)
		expect := func(wait time.Duration, query string, shared, named bool) {
			t.Helper()
			time.Sleep(wait)
			if d := recentDiagnosis(t, a, query); d.Verdict.AgeSeconds >= 5 != shared || strings.Contains(fmt.Sprint(d), "billing") != named {
				t.Errorf("got %+v, %+v", d, d.Verdict)
			}
		}
		expect(10*time.Second, "", false, true)
		expect(5*time.Second, "", false, true) // the first examination has found a new fault
		expect(5*time.Second, token, true, true)
		integration.Grant(t, a, 1, operator)
		expect(0, token, true, false)
		integration.AwaitResponse(t, a, "GET /v1/operator/doctor?recent&token=anonymous", http.StatusForbidden, "operator:read")
		integration.AwaitResponse(t, a, "GET /v1/operator/doctor?recent&skip=quota", http.StatusBadRequest, "combined")
		integration.ExpectBody(t, a, "/v1/operator/doctor", "billing")
		expect(0, "", false, true)
		expect(40*time.Second, "", false, true)
	})
}

func TestSharedExaminationWithDeadHosts(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 2, agenttest.HCL(`autopilot { cleanup_dead_servers = false }`))
		leader, followers, a := c.Leader(), c.Followers(), c.Clients[0]
		integration.AwaitFindings(t, a, "")
		c.Net.Part([]string{followers[0].Name, c.Clients[1].Name}, []string{leader.Name, followers[1].Name, a.Name})
		defer c.Net.Heal()
		if d := recentDiagnosis(t, leader, ""); urgentKinds(d) == "" || !strings.Contains(fmt.Sprint(d.Unchecked), c.Clients[1].Name) {
			t.Errorf("before gossip has noticed: %+v", d)
		}
		time.Sleep(time.Minute)
		d := recentDiagnosis(t, a, "")
		if n := d.Verdict.FailureTolerance; urgentKinds(d) != "" || n == nil || *n != 0 {
			t.Errorf("once the overview shows them: %+v, %+v", d, d.Verdict)
		}
		c.Net.Part([]string{leader.Name}, []string{followers[1].Name})
		time.Sleep(time.Minute)
		integration.ExpectBody(t, a, "/v1/catalog/why/consul", "has no leader")
	})
}

// A caller that requests the diagnosis only once a minute never finds a recent one. Its request
// starts a new examination, and must return before that examination has ended.
func TestFirstCallerGetsTheProbesOfSilentAgents(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 0)
		var names []string
		for _, a := range c.StartClients("host", 13) { // one more than an agent probes by itself
			names = append(names, a.Name)
		}
		time.Sleep(time.Minute)
		c.Net.Part([]string{c.Servers[0].Name}, names)
		defer c.Net.Heal()
		d := recentDiagnosis(t, c.Servers[0], "")
		if !strings.Contains(fmt.Sprint(d.Findings), "and 8 more fails on gossip port") {
			t.Errorf("got %+v", d.Findings)
		}
	})
}

func TestServicesWithoutInstancesAreCounted(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 1, 2)
		server, caller, host := c.Servers[0], c.Clients[0], c.Clients[1]
		expect := func(wait time.Duration, unavailable, vanished int, urgent string) {
			t.Helper()
			time.Sleep(wait)
			_, text, _ := server.Do(t.Context(), http.MethodGet, "/v1/agent/metrics?format=prometheus", nil)
			got := fmt.Sprint(regexp.MustCompile(`(?m)^muster_services_.*`).FindAllString(text, -1), urgentKinds(recentDiagnosis(t, caller, "")))
			if want := fmt.Sprintf("[muster_services_unavailable %d muster_services_vanished %d]%s", unavailable, vanished, urgent); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		host.Put(t, integration.RegisterPath, `{"Name": "web", "Check": {"TTL": "1h"}}`)
		host.Put(t, integration.RegisterPath, `{"Name": "job"}`)
		expect(20*time.Second, 0, 0, "")
		integration.ExpectBody(t, caller, "/v1/health/overview", "is starting")
		integration.ExpectBody(t, caller, "/v1/catalog/why/web", `"Starting":true`)
		expect(time.Minute, 1, 0, "")
		host.Put(t, "/v1/agent/service/deregister/job", "")
		host.Put(t, "/v1/agent/check/fail/service:web?note=crashed", "")
		host.Put(t, integration.RegisterPath, `{"Name": "retired"}`) // it leaves in good health
		if err := host.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		expect(20*time.Second, 0, 1, "service-vanished")
		server.Put(t, "/v1/agent/force-leave/"+host.Name+"?prune", "")
		integration.Lookup(t, caller, "web.service.consul.")
		integration.Lookup(t, caller, "typo.service.consul.")
		expect(40*time.Second, 1, 1, "service-missing")
		expect(time.Minute, 0, 1, "")
		integration.ExpectBody(t, caller, "/v1/health/service/job", "[]")
		expect(40*time.Second, 0, 2, "service-missing")
		caller.Put(t, integration.RegisterPath, `{"Name": "job"}`)
		expect(6*time.Second, 0, 1, "")
	})
}

func TestCrashLoopIsNotStarting(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		for _, down := range []int{0, 0, 0, 1, 1} {
			a.Put(t, integration.RegisterPath, `{"Name": "web", "Check": {"TTL": "1h"}}`)
			time.Sleep(40 * time.Second)
			integration.ExpectBody(t, a, "/v1/agent/metrics?format=prometheus", fmt.Sprint("\nmuster_services_unavailable ", down))
			integration.ExpectBody(t, a, "/v1/health/overview?pretty", fmt.Sprint(`"Down": `, down))
			if why := integration.AwaitResponse(t, a, "GET /v1/catalog/why/web?pretty", 200, ""); strings.Contains(why, `"Starting": true`) != (down == 0) {
				t.Errorf("with %d down: %s", down, why)
			}
			a.Put(t, "/v1/agent/service/deregister/web", "")
			time.Sleep(time.Second)
		}
	})
}

func TestVerdictAfterARestoreIntoNewServers(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		old := agenttest.StartCluster(t, 3, 1)
		bare, host, holder := old.Servers[0], old.Servers[1], old.Servers[2]
		host.Put(t, integration.RegisterPath, `{"Name": "web", "Address": "192.0.2.1"}`)
		holder.Put(t, "/v1/session/create", `{"Name": "kept"}`)
		backup := integration.AwaitResponse(t, bare, "GET /v1/snapshot", 200, "")
		a := agenttest.Start(t, agenttest.Name("new"))
		time.Sleep(3 * time.Minute) // the grace period of a new leader is over
		a.Put(t, "/v1/snapshot", backup)
		time.Sleep(5 * time.Second)

		if servers := integration.Lookup(t, a, "consul.service.consul."); len(servers.Answer) != 1 {
			t.Errorf("DNS returns the lost servers: %s", servers)
		}
		expectResponse(t, a, "GET /v1/catalog/node/"+bare.Name, 200, "null")
		expectResponse(t, a, "GET /v1/session/list", 200, "kept")
		expectAddresses(t, a, "web.service", "192.0.2.1")
		d := recentDiagnosis(t, a, "")
		if urgentKinds(d) != "not-joined" || !strings.Contains(fmt.Sprint(d.Causes), old.Clients[0].Name) {
			t.Errorf("got %+v", d)
		}
		if !strings.Contains(fmt.Sprint(d.Causes), "Do nothing if they belong to another cluster that still runs") {
			t.Errorf("the remedy does not warn against joining the snapshot's cluster: %+v", d)
		}
		time.Sleep(3 * time.Minute)
		if d := recentDiagnosis(t, a, ""); urgentKinds(d) != "" {
			t.Errorf("after their removal: %+v", d)
		}
	})
}

func TestLostServersAreNotReportedAsJoining(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		old := agenttest.StartCluster(t, 3, 1)
		client := old.Clients[0]
		stopAgents(t, old.Servers...)
		time.Sleep(time.Minute)
		a := agenttest.Start(t, agenttest.Name("new"))
		integration.AwaitResponse(t, client, fmt.Sprint("PUT /v1/agent/join/", a.GossipAddr()), 200, "")
		time.Sleep(30 * time.Second)
		if d := recentDiagnosis(t, client, ""); d.Examiner != "new" || strings.Contains(urgentKinds(d), "cannot-join") {
			t.Errorf("got %+v", d)
		}
	})
}

func TestCanceledRequestIsNoFailure(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		for _, path := range []string{"health/service/web?index=999999", "health/overview?index=999999", "kv/a?index=999999", "catalog/services?dc=nowhere"} {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			_, _, _ = a.Do(ctx, http.MethodGet, "/v1/"+path, nil)
			cancel()
		}
		time.Sleep(time.Minute)
		integration.ExpectBody(t, a, "/v1/agent/metrics?format=prometheus", "muster_http_errors_total{status=\"500\"} 1\n")
	})
}

func TestDNSExplanationOfHealthyServices(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t, agenttest.Name("my_host.local"), agenttest.HCL(`datacenter = "dc_1"`))
		a.Put(t, integration.RegisterPath, `{"Name": "six", "Address": "2001:db8::1"}`)
		a.Put(t, integration.RegisterPath, `{"Name": "alias", "Address": "db.example"}`)
		a.Put(t, integration.RegisterPath, `{"Name": "my_app"}`)
		for name, want := range map[string]string{
			"six.service": "only IPv6 addresses", "alias.service": "no recursors", "my_app.service.dc_1": `"Data": "127.`, "my_host.local.node": `"Data": "127.`,
		} {
			integration.ExpectBody(t, a, "/v1/agent/why/dns/"+name+".consul", want)
		}
	})
}

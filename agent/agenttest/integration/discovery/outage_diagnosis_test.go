package discovery_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

func TestDiagnosisOfStaleAndHeldAnswers(t *testing.T) {
	agenttest.Virtual(t, testDiagnosisOfStaleAndHeldAnswers)
}

func testDiagnosisOfStaleAndHeldAnswers(t *testing.T) {
	const (
		web                     = `{"Node": "host", "Address": "10.0.0.1", "Service": {"Service": "web", "ID": "web-1"}}`
		why, dns, doctor, cache = "/v1/catalog/why/web", "/v1/agent/why/dns/web.service.consul", "/v1/operator/doctor", "/v1/agent/discovery-cache"
		metrics, cached         = "/v1/agent/metrics?format=prometheus", "/v1/health/service/web?cached&near=_agent"
	)
	c := agenttest.StartCluster(t, 1, 1, append(integration.DefaultDeny(), agenttest.HCL(
		`acl { tokens { dns = "`+integration.ManagementToken+`" } } telemetry { prometheus_retention_time = "1h" }`))...)
	server, client := c.Servers[0], c.Clients[0]
	expect := func(path, part string, want bool) {
		t.Helper()
		if _, body, err := client.Do(t.Context(), "GET", path, nil); err != nil || strings.Contains(body, part) != want {
			t.Errorf("%s contains %q: want %t, got %.2000s, %v", path, part, want, body, err)
		}
	}
	server.Put(t, "/v1/catalog/register", web)
	integration.AwaitResponse(t, server, `POST /v1/query {"Name": "q", "Service": {"Service": "web"}}`, 200, "ID")
	integration.Lookup(t, client, "q.query.consul.")
	expect(dns, `"Stale"`, false)
	expect(metrics, "muster_discovery_cache_age_seconds 0\n", true)

	if err := server.Stop(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Minute)
	expect(cached, "web-1", true)
	expect(dns, "answers from its cache", true)
	expect("/v1/agent/why/dns/q.query.consul", "10.0.0.1", true)
	expect(doctor, "cannot refresh 2 of", true)
	expect(cache, `"Stale":2`, true)
	integration.ExpectBody(t, client, metrics, "muster_discovery_held 0\n")
	expect(metrics, "muster_discovery_cache_age_seconds 0\n", false)

	server.Wipe()
	server.JoinVia(client)
	server.Rerun()
	integration.ExpectBody(t, client, metrics, "muster_discovery_held 1\n")
	const nodes, services = `node_prefix "" { policy = "read" }`, `service_prefix "" { policy = "read" }`
	for range 2 { // at first, the empty results of other tokens are errors
		expect(cached, "web-1", true)
		for n, rules := range []string{nodes + services, nodes, services + `node "` + client.Name + `" { policy = "read" }`} {
			token := "?token=" + integration.Grant(t, server, 10+n, `operator = "read" `+rules)
			for _, path := range []string{why, dns, cache} {
				expect(path+token, `"Held":[{"Node":"host"`, n == 0)
				expect(path+token, "10.0.0.1", n == 0)
			}
			expect(doctor+token, "web-1 on host", n == 0)
			expect("/v1/health/overview"+token, `"Held":1,`, n == 0)
		}
		time.Sleep(3 * time.Minute)
	}

	server.Put(t, "/v1/catalog/register", web)
	integration.AwaitResponse(t, server, `POST /v1/query {"Name": "q", "Service": {"Service": "web"}}`, 200, "ID")
	integration.ExpectBody(t, client, cache, `{"Held":[],"Stale":0,`)
	expect(dns, `"Stale"`, false)
	expect(doctor, `"cache"`, false)
}

// The servers are recovered from data that lacks the DNS token, and the test checks the diagnosis.
// A second restore would not help, and would undo the token's replacement.
func TestDiagnosisOfALostToken(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		const (
			web   = `PUT /v1/catalog/register {"Node": "host", "Address": "10.0.0.1", "Service": {"Service": "web", "ID": "web-1"}}`
			rules = `node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }`
		)
		c := agenttest.StartCluster(t, 1, 1, append(integration.DefaultDeny(), agenttest.HCL(`acl { tokens { dns = "`+integration.ManagementToken+`" } }`))...)
		server, client := c.Servers[0], c.Clients[0]
		replaceToken := func(n int) {
			client.Put(t, "/v1/agent/token/dns", `{"Token": "`+integration.Grant(t, server, n, rules)+`"}`)
			integration.Lookup(t, client, "web.service.consul.")
		}
		integration.AwaitResponse(t, server, web, 200, "true")
		replaceToken(10)
		if err := server.Stop(); err != nil {
			t.Fatal(err)
		}
		server.Wipe()
		server.JoinVia(client)
		server.Rerun()
		integration.AwaitResponse(t, server, web, 200, "true")
		time.Sleep(10 * time.Minute)

		found := integration.AwaitFindings(t, client, "", "error cache "+client.Name+"/", "warning quorum /").Findings[0]
		if !strings.Contains(found.Summary, "do not know a token") || !strings.Contains(found.Summary, "web-1 on host") || strings.Contains(found.Command, "restore") {
			t.Errorf("the finding does not blame the token: %+v", found)
		}

		replaceToken(11)
		integration.AwaitFindings(t, client, "", "error join /", "warning quorum /") // no snapshot was restored
		integration.ExpectBody(t, client, "/v1/agent/discovery-cache", `{"Held":[],"Stale":0,`)
	})
}

func TestDoctorNamesUnwritableCache(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		dir := t.TempDir()
		client := agenttest.StartCluster(t, 1, 0).AddClient("client", agenttest.OnDisk(dir))
		file := filepath.Join(dir, "discovery-cache")
		if err := os.MkdirAll(filepath.Join(file, "obstacle"), 0o700); err != nil {
			t.Fatal(err)
		}
		integration.Lookup(t, client, "consul.service.consul.")
		time.Sleep(2 * time.Minute)
		integration.AwaitFindings(t, client, "", "warning quorum /", "warning cache client/")
		if err := os.RemoveAll(file); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		integration.AwaitFindings(t, client, "", "warning quorum /")
	})
}

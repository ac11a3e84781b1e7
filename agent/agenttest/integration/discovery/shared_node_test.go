package discovery_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// The members of a shared node must give the same API responses as a single ordinary agent with the
// node's name.
func TestSharedNodeRespondsLikeAnAgent(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		single := agenttest.Start(t, agenttest.Name("apps"))
		same := func(method, path, body string) {
			t.Helper()
			path = "/v1/agent/" + path
			status, want, _ := single.Do(t.Context(), method, path, strings.NewReader(body))
			got := c.Expect(method+" "+path, body, status, "")
			if compact := strings.NewReplacer(" ", "", "\n", "").Replace; compact(got) != compact(want) {
				t.Errorf("%s %s: got %s, want %s", method, path, got, want)
			}
		}
		for _, step := range [][2]string{
			{"check/pass/service:web-1"}, {"service/deregister/web-1"}, {"service/deregister/"}, {"check/deregister/extra"}, {"service/maintenance/web-1?enable=true"},
			{"check/register", `{"Name": "extra", "ServiceID": "web-1", "TTL": "1h"}`},
			{"service/register", `{"Name": "consul", "Address": "192.0.2.9"}`},
			{"service/register", integration.WebInstance(1, `"TTL": "1h", "CheckID": "serfHealth"`)},
			{"service/register", integration.WebInstance(1, `"TTL": "1h", "Notes": "n"`)},
			{"service/register", integration.WebInstance(2, integration.PassingTTL)},
			{"check/pass/service:web-1?note=fine"},
			{"service/register", integration.WebInstance(1, `"TTL": "2h"`)},
			{"check/register", `{"Name": "extra", "ServiceID": "web-1", "TTL": "1h"}`},
			{"check/update/extra", `{"Status": "warning", "Output": "` + strings.Repeat("x", 5000) + `"}`},
			{"service/maintenance/web-1?enable=true&reason=first"}, {"service/maintenance/web-1?enable=true&reason=second"},
			{"check/pass/_service_maintenance:web-1"},
			{"service/register", `{"Name": "web", "ID": "web-1", "Address": "192.0.2.1", "Port": 80, "Tags": ["new"]}`},
			{"service/register?replace-existing-checks=true", integration.WebInstance(1, `"TTL": "2h"`)},
			{"service/maintenance/web-1?enable=false"}, {"check/fail/service:web-1"}, {"check/deregister/service:web-1"},
			{"service/deregister/web-1?dc=elsewhere"}, {"service/deregister/web-1"},
		} {
			same("PUT", step[0], step[1])
			for _, path := range []string{"services", "checks", "service/web-1", "health/service/id/web-1", "health/service/name/web", "health/service/name/WEB"} {
				same("GET", path, "")
			}
		}
		c.Resolves(1)
	})
}

func TestSharedNodeRefusals(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		c.Put(integration.RegisterPath, integration.WebInstance(1, `"TTL": "1h", "Status": "passing"`))
		const register, txn = "PUT " + integration.RegisterPath, "PUT /v1/txn"
		for _, r := range []struct {
			line, body string
			status     int
			reason     string
		}{
			{register, `{"Name": "db"}`, 400, "Address is required"},
			{register, `{"Name": "db", "ID": "_nomad-task-1", "Address": "192.0.2.2"}`, 400, "Nomad"},
			{register, integration.WebInstance(2, `"Args": ["true"], "Interval": "1s"`), 400, "script checks"},
			{register, integration.WebInstance(2, `"Args": ["true"], "DockerContainerID": "c", "Interval": "1s"`), 400, "docker checks"},
			{register, integration.WebInstance(2, `"OSService": "x", "Interval": "1s"`), 400, "os_service checks"},
			{register, integration.WebInstance(2, `"AliasService": "web-1"`), 400, "alias checks"},
			{register, integration.WebInstance(2, `"TTL": "1h", "CheckID": "service:web-1"`), 400, "another instance"},
			{"PUT /v1/agent/check/register", `{"Name": "node", "TTL": "1h"}`, 400, "ServiceID is required"},
			{"PUT /v1/agent/service/maintenance/web-1?enable=true&reason=" + strings.Repeat("x", 5000), "", 400, "5000 bytes"},
			{"PUT /v1/catalog/register", `{"Node": "APPS", "SkipNodeUpdate": true, "Check": {"Name": "down"}}`, 500, "is a shared node"},
			{"PUT /v1/catalog/deregister", `{"Node": "apps"}`, 500, "still has instances"},
			{txn, `[{"Node": {"Verb": "delete", "Node": {"Node": "apps"}}}]`, 409, "still has instances"},
			{txn, `[{"Node": {"Verb": "set", "Node": {"Node": "apps", "Address": "192.0.2.2"}}}]`, 409, "is a shared node"},
			{txn, `[{"Service": {"Verb": "set", "Node": "apps", "Service": {"ID": "web-1", "Service": "db"}}}]`, 409, "is a shared node"},
			{txn, `[{"Check": {"Verb": "set", "Check": {"Node": "apps", "CheckID": "down", "Name": "down"}}}]`, 409, "is a shared node"},
		} {
			c.Expect(r.line, r.body, r.status, r.reason)
		}
		c.Put("/v1/agent/maintenance?enable=true", "")
		c.Resolves(1)

		// Start a client agent with the shared node's name. Its anti-entropy sync must not remove
		// the shared node's instances.
		namesake := c.StartClients("x", 1, agenttest.HCL(`node_name = "apps"`))[0]
		c.KeepsResolving(1, 3*time.Second)
		c.ExpectAt(namesake, "PUT /v1/catalog/deregister", `{"Node": "apps", "ServiceID": "web-1"}`, 500, "another node name")

		c.Put("/v1/catalog/deregister", `{"Node": "apps", "ServiceID": "web-1"}`)
		c.Expect("PUT /v1/agent/check/pass/service:web-1", "", 404, "Unknown check ID")
		c.Put("/v1/catalog/deregister", `{"Node": "apps"}`)
	})
}

func TestSharedNodeCannotTakeAName(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0), T: t}
		c.Put("/v1/catalog/register", `{"Node": "apps", "Address": "192.0.2.9", "Service": {"Service": "web"}}`)
		c.BecomeMember(c.Servers[0])
		c.Expect("PUT "+integration.RegisterPath, integration.WebInstance(1, integration.PassingTTL), 409, "taken by another node")
		c.Expect("PUT /v1/agent/service/deregister/web", "", 404, "Unknown service ID")
		c.KeepsResolving(1, 3*time.Second)
	})
}

func TestSharedNodePermissions(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		web, db := "token="+integration.Grant(t, c.Leader(), 1, `service "web" { policy = "write" }`), "token="+integration.Grant(t, c.Leader(), 2, `service "db" { policy = "write" }`)
		c.Put(integration.RegisterPath+"?"+web, integration.WebInstance(1, integration.PassingTTL))
		c.Put(integration.RegisterPath+"?"+web, integration.WebInstance(2, `"HTTP": "http://127.0.0.1:1", "Interval": "1h", "Header": {"X": ["hunter2"]}`))
		for _, r := range [][2]string{
			{"service/register?", `{"Name": "db", "ID": "web-1", "Address": "192.0.2.2"}`}, {"service/register?", integration.WebInstance(3, integration.PassingTTL)},
			{"check/register?", `{"Name": "down", "ServiceID": "web-1", "TTL": "1h"}`}, {"check/fail/service:web-1?"},
			{"check/deregister/service:web-1?"}, {"service/maintenance/web-1?enable=true&"}, {"service/deregister/web-1?"},
		} {
			c.Expect("PUT /v1/agent/"+r[0]+db, r[1], 403, "Permission denied")
		}
		c.Expect("GET /v1/agent/service/web-1?"+db, "", 403, "Permission denied")
		c.Expect("GET /v1/agent/services?"+db, "", 200, "{}")
		c.Expect("GET /v1/agent/services?"+web, "", 200, "web-1")
		c.Expect("GET /v1/shared-nodes?"+web, "", 200, "[]")
		for _, path := range []string{"agent/checks", "health/service/web", "health/node/apps", "catalog/why/web"} {
			if text := c.Expect("GET /v1/"+path, "", 200, "service:web-2"); strings.Contains(text, "hunter2") {
				t.Errorf("%s shows a secret: %s", path, text)
			}
		}
		c.Put("/v1/agent/check/warn/service:web-1?"+web, "")
		c.Put("/v1/agent/service/deregister/web-1?"+web, "")
	}, integration.DefaultDeny()...)
}

func TestSharedNodeSessionsAndWatches(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		c.Put(integration.RegisterPath, integration.WebInstance(1, `"TTL": "1h", "Status": "passing"`))
		for _, body := range []string{`{"ServiceChecks": [{"ID": "service:web-1"}]}`, `{"Node": "s2", "Checks": ["serfHealth", "service:web-1"]}`, `{}`} {
			c.Put("/v1/session/create", body)
		}
		if text := c.Expect("GET /v1/session/node/apps", "", 200, ""); strings.Count(text, `"apps"`) != 2 || strings.Contains(text, "serfHealth") {
			t.Errorf("the sessions of the shared node: %s", text)
		}
		c.Put("/v1/agent/check/fail/service:web-1", "")
		c.Expect("GET /v1/session/node/apps", "", 200, "[]")
		c.Expect("GET /v1/session/list", "", 200, "serfHealth")

		var known struct{ ContentHash string }
		_ = json.Unmarshal([]byte(c.Expect("GET /v1/agent/service/web-1", "", 200, "ContentHash")), &known)
		began := time.Now()
		time.AfterFunc(time.Second, func() {
			c.Servers[0].Put(t, integration.RegisterPath, `{"Name": "web", "ID": "web-1", "Address": "192.0.2.8"}`)
		})
		c.ExpectAt(c.Servers[1], "GET /v1/agent/service/web-1?wait=1m&hash="+known.ContentHash, "", 200, "192.0.2.8")
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the query returned after %v", took)
		}
		time.Sleep(time.Second) // for the response to the registration
	})
}

func TestSharedNodeWithoutAQuorum(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		c.Put(integration.RegisterPath, integration.WebInstance(1, integration.PassingTTL))
		c.Expect("GET /v1/agent/services", "", 200, `"file"`)
		for _, s := range c.Followers() {
			c.StopAgent(s)
		}
		time.Sleep(5 * time.Second)
		for _, line := range []string{"PUT " + integration.RegisterPath, "PUT /v1/agent/check/pass/service:web-1", "PUT /v1/agent/service/deregister/unknown", "GET /v1/agent/services"} {
			c.Expect(line, integration.WebInstance(1, integration.PassingTTL), 500, "No cluster leader")
		}
		c.Expect("GET /v1/agent/health/service/id/web-1?stale", "", 200, "passing")
		c.Put("/v1/agent/check/pass/service:file", "")
		c.Expect("GET /v1/agent/health/service/name/file", "", 200, "passing")
	}, agenttest.HCL(`service { name = "file" check { ttl = "1h" } }`))
}

func TestSharedNodeRestore(t *testing.T) {
	integration.WithSharedNode(t, func(t *testing.T, c *integration.Balanced) {
		target := c.DeployHTTP(2, "")
		c.Put(integration.RegisterPath, integration.WebInstance(2, integration.PassingTTL))
		snapshot := c.Expect("GET /v1/snapshot", "", 200, "")
		for n := range 3 {
			c.Put(fmt.Sprint("/v1/agent/service/deregister/web-", n), "")
		}
		c.Put(integration.RegisterPath, integration.WebInstance(3, integration.PassingTTL))
		c.Put("/v1/snapshot", snapshot)
		c.Expect("GET /v1/health/state/critical", "", 200, "service:web-2")
		c.Put("/v1/agent/check/pass/service:web-3", "")
		time.Sleep(5 * time.Second)
		c.Resolves(3) // the kept instance, and the two whose checks pass again
		target.RunsOnce(t, 2)
		c.Resolves(2) // the kept TTL expires

		c.Put("/v1/snapshot?discard-registrations", snapshot)
		c.Expect("PUT /v1/agent/check/pass/service:web-3", "", 404, "")
		c.KeepsResolving(3, 9*time.Second)
		target.RunsOnce(t, 2)
		c.Resolves(2)
	})
}

package agent_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

const passingTTL = `"TTL": "10s", "Status": "passing"`

// Members respond as one ordinary agent of that name does.
func TestSharedNodeRespondsLikeAnAgent(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		single := agenttest.Start(t, agenttest.Name("apps"))
		same := func(method, path, body string) {
			t.Helper()
			path = "/v1/agent/" + path
			status, want, _ := single.Do(t.Context(), method, path, strings.NewReader(body))
			got := c.expect(method+" "+path, body, status, "")
			if compact := strings.NewReplacer(" ", "", "\n", "").Replace; compact(got) != compact(want) {
				t.Errorf("%s %s: got %s, want %s", method, path, got, want)
			}
		}
		for _, step := range [][2]string{
			{"check/pass/service:web-1"}, {"service/deregister/web-1"}, {"service/deregister/"}, {"check/deregister/extra"}, {"service/maintenance/web-1?enable=true"},
			{"check/register", `{"Name": "extra", "ServiceID": "web-1", "TTL": "1h"}`},
			{"service/register", `{"Name": "consul", "Address": "192.0.2.9"}`},
			{"service/register", webInstance(1, `"TTL": "1h", "CheckID": "serfHealth"`)},
			{"service/register", webInstance(1, `"TTL": "1h", "Notes": "n"`)},
			{"service/register", webInstance(2, passingTTL)},
			{"check/pass/service:web-1?note=fine"},
			{"service/register", webInstance(1, `"TTL": "2h"`)},
			{"check/register", `{"Name": "extra", "ServiceID": "web-1", "TTL": "1h"}`},
			{"check/update/extra", `{"Status": "warning", "Output": "` + strings.Repeat("x", 5000) + `"}`},
			{"service/maintenance/web-1?enable=true&reason=first"}, {"service/maintenance/web-1?enable=true&reason=second"},
			{"check/pass/_service_maintenance:web-1"},
			{"service/register", `{"Name": "web", "ID": "web-1", "Address": "192.0.2.7", "Tags": ["new"]}`},
			{"service/register?replace-existing-checks=true", webInstance(1, `"TTL": "2h"`)},
			{"service/maintenance/web-1?enable=false"}, {"check/fail/service:web-1"}, {"check/deregister/service:web-1"},
			{"service/deregister/web-1?dc=elsewhere"}, {"service/deregister/web-1"},
		} {
			same("PUT", step[0], step[1])
			for _, path := range []string{"services", "checks", "service/web-1", "health/service/id/web-1", "health/service/name/web", "health/service/name/WEB"} {
				same("GET", path, "")
			}
		}
		c.resolves(1)
	})
}

func TestSharedNodeRefusals(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		c.put(registerPath, webInstance(1, `"TTL": "1h", "Status": "passing"`))
		const register, txn = "PUT " + registerPath, "PUT /v1/txn"
		for _, r := range []struct {
			line, body string
			status     int
			reason     string
		}{
			{register, `{"Name": "db"}`, 400, "Address is required"},
			{register, `{"Name": "db", "ID": "_nomad-task-1", "Address": "192.0.2.2"}`, 400, "Nomad"},
			{register, webInstance(2, `"Args": ["true"], "Interval": "1s"`), 400, "script checks"},
			{register, webInstance(2, `"Args": ["true"], "DockerContainerID": "c", "Interval": "1s"`), 400, "docker checks"},
			{register, webInstance(2, `"OSService": "x", "Interval": "1s"`), 400, "os_service checks"},
			{register, webInstance(2, `"AliasService": "web-1"`), 400, "alias checks"},
			{register, webInstance(2, `"TTL": "1h", "CheckID": "service:web-1"`), 400, "another instance"},
			{"PUT /v1/agent/check/register", `{"Name": "node", "TTL": "1h"}`, 400, "ServiceID is required"},
			{"PUT /v1/agent/service/maintenance/web-1?enable=true&reason=" + strings.Repeat("x", 5000), "", 400, "5000 bytes"},
			{"PUT /v1/catalog/register", `{"Node": "APPS", "SkipNodeUpdate": true, "Check": {"Name": "down"}}`, 500, "is a shared node"},
			{"PUT /v1/catalog/deregister", `{"Node": "apps"}`, 500, "still has instances"},
			{txn, `[{"Node": {"Verb": "delete", "Node": {"Node": "apps"}}}]`, 409, "still has instances"},
			{txn, `[{"Node": {"Verb": "set", "Node": {"Node": "apps", "Address": "192.0.2.2"}}}]`, 409, "is a shared node"},
			{txn, `[{"Service": {"Verb": "set", "Node": "apps", "Service": {"ID": "web-1", "Service": "db"}}}]`, 409, "is a shared node"},
			{txn, `[{"Check": {"Verb": "set", "Check": {"Node": "apps", "CheckID": "down", "Name": "down"}}}]`, 409, "is a shared node"},
		} {
			c.expect(r.line, r.body, r.status, r.reason)
		}
		c.put("/v1/agent/maintenance?enable=true", "")
		c.resolves(1)

		// The sync of an agent with that name removes nothing.
		namesake := c.StartClients("x", 1, agenttest.HCL(`node_name = "apps"`))[0]
		c.keepsResolving(1, 3*time.Second)
		c.expectAt(namesake, "PUT /v1/catalog/deregister", `{"Node": "apps", "ServiceID": "web-1"}`, 500, "another node name")

		c.put("/v1/catalog/deregister", `{"Node": "apps", "ServiceID": "web-1"}`)
		c.expect("PUT /v1/agent/check/pass/service:web-1", "", 404, "Unknown check ID")
		c.put("/v1/catalog/deregister", `{"Node": "apps"}`)
	})
}

func TestSharedNodeCannotTakeAName(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0), t: t}
		c.put("/v1/catalog/register", `{"Node": "apps", "Address": "192.0.2.9", "Service": {"Service": "web"}}`)
		c.becomeMember(c.Servers[0])
		c.expect("PUT "+registerPath, webInstance(1, passingTTL), 409, "taken by another node")
		c.expect("PUT /v1/agent/service/deregister/web", "", 404, "Unknown service ID")
		c.keepsResolving(1, 3*time.Second)
	})
}

func TestSharedNodePermissions(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		web, db := "token="+grant(t, c.Leader(), 1, `service "web" { policy = "write" }`), "token="+grant(t, c.Leader(), 2, `service "db" { policy = "write" }`)
		c.put(registerPath+"?"+web, webInstance(1, passingTTL))
		c.put(registerPath+"?"+web, webInstance(2, `"HTTP": "http://127.0.0.1:1", "Interval": "1h", "Header": {"X": ["hunter2"]}`))
		for _, r := range [][2]string{
			{"service/register?", `{"Name": "db", "ID": "web-1", "Address": "192.0.2.2"}`}, {"service/register?", webInstance(3, passingTTL)},
			{"check/register?", `{"Name": "down", "ServiceID": "web-1", "TTL": "1h"}`}, {"check/fail/service:web-1?"},
			{"check/deregister/service:web-1?"}, {"service/maintenance/web-1?enable=true&"}, {"service/deregister/web-1?"},
		} {
			c.expect("PUT /v1/agent/"+r[0]+db, r[1], 403, "Permission denied")
		}
		c.expect("GET /v1/agent/service/web-1?"+db, "", 403, "Permission denied")
		c.expect("GET /v1/agent/services?"+db, "", 200, "{}")
		c.expect("GET /v1/agent/services?"+web, "", 200, "web-1")
		c.expect("GET /v1/shared-nodes?"+web, "", 200, "[]")
		for _, path := range []string{"agent/checks", "health/service/web", "health/node/apps", "catalog/why/web"} {
			if text := c.expect("GET /v1/"+path, "", 200, "service:web-2"); strings.Contains(text, "hunter2") {
				t.Errorf("%s shows a secret: %s", path, text)
			}
		}
		c.put("/v1/agent/check/warn/service:web-1?"+web, "")
		c.put("/v1/agent/service/deregister/web-1?"+web, "")
	}, controlled()...)
}

func TestSharedNodeSessionsAndWatches(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		c.put(registerPath, webInstance(1, `"TTL": "1h", "Status": "passing"`))
		for _, body := range []string{`{"ServiceChecks": [{"ID": "service:web-1"}]}`, `{"Node": "s2", "Checks": ["serfHealth", "service:web-1"]}`, `{}`} {
			c.put("/v1/session/create", body)
		}
		if text := c.expect("GET /v1/session/node/apps", "", 200, ""); strings.Count(text, `"apps"`) != 2 || strings.Contains(text, "serfHealth") {
			t.Errorf("the sessions of the shared node: %s", text)
		}
		c.put("/v1/agent/check/fail/service:web-1", "")
		c.expect("GET /v1/session/node/apps", "", 200, "[]")
		c.expect("GET /v1/session/list", "", 200, "serfHealth")

		var known struct{ ContentHash string }
		_ = json.Unmarshal([]byte(c.expect("GET /v1/agent/service/web-1", "", 200, "ContentHash")), &known)
		began := time.Now()
		time.AfterFunc(time.Second, func() { c.Servers[0].Put(t, registerPath, `{"Name": "web", "ID": "web-1", "Address": "192.0.2.8"}`) })
		c.expectAt(c.Servers[1], "GET /v1/agent/service/web-1?wait=1m&hash="+known.ContentHash, "", 200, "192.0.2.8")
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the query returned after %v", took)
		}
		time.Sleep(time.Second) // for the response to the registration
	})
}

func TestSharedNodeWithoutAQuorum(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		c.put(registerPath, webInstance(1, passingTTL))
		c.expect("GET /v1/agent/services", "", 200, `"file"`)
		for _, s := range c.Followers() {
			c.stop(s)
		}
		time.Sleep(5 * time.Second)
		for _, line := range []string{"PUT " + registerPath, "PUT /v1/agent/check/pass/service:web-1", "PUT /v1/agent/service/deregister/unknown", "GET /v1/agent/services"} {
			c.expect(line, webInstance(1, passingTTL), 500, "No cluster leader")
		}
		c.expect("GET /v1/agent/health/service/id/web-1?stale", "", 200, "passing")
		c.put("/v1/agent/check/pass/service:file", "")
		c.expect("GET /v1/agent/health/service/name/file", "", 200, "passing")
	}, agenttest.HCL(`service { name = "file" check { ttl = "1h" } }`))
}

func TestSharedNodeRestore(t *testing.T) {
	withSharedNode(t, func(t *testing.T, c *balanced) {
		target := c.deployHTTP(2, "")
		c.put(registerPath, webInstance(2, passingTTL))
		snapshot := c.expect("GET /v1/snapshot", "", 200, "")
		for n := range 3 {
			c.put(fmt.Sprint("/v1/agent/service/deregister/web-", n), "")
		}
		c.put(registerPath, webInstance(3, passingTTL))
		c.put("/v1/snapshot", snapshot)
		c.expect("PUT /v1/agent/check/pass/service:web-3", "", 404, "")
		c.keepsResolving(3, 9*time.Second)
		target.runsOnce(t, 2)
		c.resolves(2)
	})
}

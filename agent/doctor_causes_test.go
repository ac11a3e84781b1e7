package agent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestDoctorTellsDenialsApart(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0, controlled()...), t: t}
		reader := grant(t, c.Leader(), 1, `service_prefix "" { policy = "read" }`)
		c.StartClients("c", 1, agenttest.HCL(fmt.Sprintf(`services = [{name = "a"}, {name = "b", token = %q}, {name = "c", token = %q}]
			check { name = "misplaced" ttl = "1h" status = "passing" }`, uuid(2), reader)))
		time.Sleep(10 * time.Second)
		for _, cause := range []string{`\"a\" on c1. It has no token.`, `\"b\" on c1. Its token does not exist`, `\"c\" on c1. Its token lacks service:write.`, "has no service_id"} {
			c.expect("GET /v1/operator/doctor", "", 200, cause)
		}
	})
}

func TestDoctorReportsAServiceThatLeftWithItsAgent(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 1), t: t}
		client := c.Clients[0]
		c.put(registerPath, `{"Name": "spare"}`)
		for _, name := range []string{"only", "spare", "removed"} {
			client.Put(t, registerPath, `{"Name": "`+name+`"}`)
		}
		client.Put(t, "/v1/agent/service/deregister/removed", "")
		if err := client.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if text := c.expect("GET /v1/operator/doctor", "", 200, "Service only has had no instance"); strings.Count(text, "has had no instance") != 1 {
			t.Errorf("other services are reported too: %s", text)
		}
		c.put("/v1/agent/force-leave/c1?prune", "")
		time.Sleep(10 * time.Second)
		if text := c.expect("GET /v1/operator/doctor", "", 200, ""); strings.Contains(text, "has had no instance") {
			t.Errorf("the finding remains: %s", text)
		}
	})
}

func TestDoctorForgetsAServiceThatARestartRemoved(t *testing.T) {
	dir := t.TempDir()
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0), t: t}
		client := c.StartClients("c", 1, agenttest.OnDisk(dir))[0]
		leaveWith := func(service string) {
			client.Put(t, registerPath, `{"Name": "`+service+`"}`)
			time.Sleep(10 * time.Second)
			if err := client.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		leaveWith("old")
		if err := os.RemoveAll(filepath.Join(dir, "services")); err != nil {
			t.Fatal(err)
		}
		client.Restart()
		leaveWith("new")
		if text := c.expect("GET /v1/operator/doctor", "", 200, "Service new has had no instance"); strings.Contains(text, "Service old") {
			t.Errorf("the removed service is reported too: %s", text)
		}
	})
}

func TestDoctorReportsAFlappingNode(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 1), t: t}
		await := func(status string) {
			c.Eventually("c1 is "+status, func() error {
				return check(strings.Contains(c.expect("GET /v1/health/node/c1", "", 200, ""), status), "it is not")
			})
		}
		for failures := 1; failures <= 3; failures++ {
			c.Net.Part([]string{"s1"}, []string{"c1"})
			await("critical")
			c.Net.Heal()
			await("passing")
			if text := c.expect("GET /v1/operator/doctor", "", 200, ""); strings.Contains(text, "is flapping") != (failures == 3) {
				t.Errorf("after %d failures: %s", failures, text)
			}
		}
	})
}

func TestDoctorReportsDeletedDataAndHostNames(t *testing.T) {
	dir := t.TempDir()
	agenttest.Virtual(t, func(t *testing.T) {
		c, a := &balanced{t: t}, agenttest.Start(t, agenttest.OnDisk(dir))
		a.Put(t, registerPath, `{"Name": "db", "Address": "db.example"}`)
		if err := os.Remove(filepath.Join(dir, "format")); err != nil {
			t.Fatal(err)
		}
		c.expectAt(a, "GET /v1/operator/doctor", "", 200, "has lost its data directory")
		c.expectAt(a, "GET /v1/operator/doctor", "", 200, "only to a CNAME: db at db.example")
	})
}

func TestDoctorNotesWhatClientsDo(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &balanced{Cluster: agenttest.StartCluster(t, 1, 0, controlled()...), t: t}
		a := c.Leader()
		operator := grant(t, a, 1, `operator = "read" agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
		send := func(method, path, body string) string {
			_, text, err := a.Do(t.Context(), method, path, strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
		put := func(path, body string) func() { return func() { c.put(path, body) } }
		get := func(path string) func() { return func() { send("GET", path, "") } }
		resolve := func(name string) func() {
			return func() { _, _ = a.Exchange("udp", new(dns.Msg).SetQuestion(name, dns.TypeA)) }
		}
		lock := func(key, session string) func() {
			return func() {
				c.put("/v1/kv/"+key+"?acquire="+strings.Split(send("PUT", "/v1/session/create", session), `"`)[3], "")
				time.Sleep(25 * time.Second)
			}
		}
		repeat := func(n int, path, body string) func() {
			return func() {
				for i := range n {
					c.put(path, fmt.Sprintf(body, i))
				}
			}
		}
		for _, step := range []struct {
			do   func()
			want string
		}{
			{put("/v1/catalog/register", `{"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "private", "Port": 1}}`), "without an agent"},
			{put(registerPath, `{"Name": "private", "Address": "192.0.2.1", "Port": 1}`), "duplicate instances at 192.0.2.1:1"},
			{put(registerPath, `{"Name": "private", "Port": 2}`), "with the same ID"},
			{repeat(3, registerPath, `{"Name": "private", "Port": 2, "Tags": ["t%d"]}`), "keeps being changed"},
			{put("/v1/traffic/private", `{"Weights": [{"Tag": "t2", "Weight": 0}]}`), "policy drains 1"},
			{put(registerPath, `{"Name": "private.x", "Check": {"TTL": "1h"}}`), "not a valid DNS label"},
			{put("/v1/agent/check/warn/service:private.x", ""), "instances with warnings"},
			{get("/v1/kv/private?token=" + operator), "lacks permission 'key:read'"},
			{get("/v1/health/service/private?token=anonymous"), "hid results"},
			{get("/v1/agent/service/deregister/private"), "method GET not allowed"},
			{resolve("private2.service.consul."), "no service is named private2"},
			{resolve("v2.private.service.consul."), "has the tag v2"},
			{resolve("private.consul."), "does not have the form"},
			{resolve("private.node.consul."), "no node is named"},
			{resolve("private.query.consul."), "no prepared query is named"},
			{resolve("private.example."), "refused names outside"},
			{func() { send("POST", "/v1/query", `{"Name": "private", "Service": {"Service": "gone"}}`) }, "names the service gone"},
			{func() {
				send("POST", "/v1/query", `{"Name": "q", "Token": "`+uuid(9)+`", "Service": {"Service": "private"}}`)
			}, "query q has a token"},
			{lock("private/a", `{}`), "outlives its holder"},
			{lock("private/b", `{"TTL": "10s"}`), "was lost with its session"},
			{repeat(100, "/v1/session/create", `{"Name": "%d"}`), "may leak them"},
			{repeat(500, "/v1/kv/private/hot", "%d"), "Heavy write load"},
			{put("/v1/agent/token/dns", `{"Token": "`+operator+`"}`), "acl.tokens.dns, which a restart loses"},
			{put("/v1/operator/autopilot/configuration", `{"CleanupDeadServers": false, "LastContactThreshold": "1s", "MaxTrailingLogs": 250}`), "CleanupDeadServers is off"},
			{put("/v1/agent/token/default", `{"Token": "`+grant(t, a, 2, `key_prefix "" { policy = "read" }`)+`"}`), "access to all keys"},
			{put("/v1/agent/maintenance?enable=true", ""), "is in maintenance mode"},
		} {
			before := send("GET", "/v1/operator/doctor", "")
			step.do()
			time.Sleep(time.Second)
			if after := send("GET", "/v1/operator/doctor", ""); strings.Contains(before, step.want) || !strings.Contains(after, step.want) {
				t.Errorf("%q must be new in %s", step.want, after)
			}
			if text := c.expect("GET /v1/operator/doctor?token="+operator, "", 200, ""); strings.Contains(text, "private") {
				t.Fatalf("after %q, a name is disclosed: %s", step.want, text)
			}
		}
	})
}

func TestDoctorNotesALateKeepAlive(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, a := &balanced{t: t}, agenttest.Start(t, agenttest.Etcd())
		a.PostEtcd(t, "/v3/lease/keepalive", `{"ID": 7}`)
		c.expectAt(a, "GET /v1/operator/doctor", "", 200, "its lease ended before the keep-alive")
	})
}

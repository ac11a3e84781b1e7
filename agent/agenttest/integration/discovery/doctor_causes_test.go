package discovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

func TestDoctorTellsDenialsApart(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...), T: t}
		reader := integration.Grant(t, c.Leader(), 1, `service_prefix "" { policy = "read" }`)
		c.StartClients("c", 1, agenttest.HCL(fmt.Sprintf(`services = [{name = "a"}, {name = "b", token = %q}, {name = "c", token = %q}]
			check { name = "misplaced" ttl = "1h" status = "passing" }`, integration.UUID(2), reader)))
		time.Sleep(10 * time.Second)
		for _, cause := range []string{`\"a\" on c1. It has no token.`, `\"b\" on c1. Its token does not exist`, `\"c\" on c1. Its token lacks service:write.`, "has no service_id"} {
			c.Expect("GET /v1/operator/doctor", "", 200, cause)
		}
	})
}

func TestDoctorReportsAServiceThatLeftWithItsAgent(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 1), T: t}
		client := c.Clients[0]
		c.Put(integration.RegisterPath, `{"Name": "spare"}`)
		for _, name := range []string{"only", "spare", "removed"} {
			client.Put(t, integration.RegisterPath, `{"Name": "`+name+`"}`)
		}
		client.Put(t, "/v1/agent/service/deregister/removed", "")
		if err := client.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if text := c.Expect("GET /v1/operator/doctor", "", 200, "Service only has had no instance"); strings.Contains(text, "Service spare has had") || strings.Contains(text, "Service removed has had") {
			t.Errorf("other services are reported too: %s", text)
		}
		c.Put("/v1/agent/force-leave/c1?prune", "")
		time.Sleep(10 * time.Second)
		if text := c.Expect("GET /v1/operator/doctor", "", 200, ""); strings.Contains(text, "has had no instance") {
			t.Errorf("the finding remains: %s", text)
		}
	})
}

func TestDoctorForgetsAServiceThatARestartRemoved(t *testing.T) {
	dir := t.TempDir()
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0), T: t}
		client := c.StartClients("c", 1, agenttest.OnDisk(dir))[0]
		leaveWith := func(service string) {
			client.Put(t, integration.RegisterPath, `{"Name": "`+service+`"}`)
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
		if text := c.Expect("GET /v1/operator/doctor", "", 200, "Service new has had no instance"); strings.Contains(text, "Service old") {
			t.Errorf("the removed service is reported too: %s", text)
		}
	})
}

func TestDoctorReportsAFlappingNode(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 1), T: t}
		await := func(status string) {
			c.Eventually("c1 is "+status, func() error {
				return integration.Check(strings.Contains(c.Expect("GET /v1/health/node/c1", "", 200, ""), status), "it is not")
			})
		}
		for failures := 1; failures <= 3; failures++ {
			c.Net.Part([]string{"s1"}, []string{"c1"})
			await("critical")
			c.Net.Heal()
			await("passing")
			if text := c.Expect("GET /v1/operator/doctor", "", 200, ""); strings.Contains(text, "is flapping") != (failures == 3) {
				t.Errorf("after %d failures: %s", failures, text)
			}
		}
	})
}

func TestDoctorReportsDeletedDataAndHostNames(t *testing.T) {
	dir := t.TempDir()
	agenttest.Virtual(t, func(t *testing.T) {
		c, a := &integration.Balanced{T: t}, agenttest.Start(t, agenttest.OnDisk(dir))
		a.Put(t, integration.RegisterPath, `{"Name": "db", "Address": "db.example"}`)
		if err := os.Remove(filepath.Join(dir, "format")); err != nil {
			t.Fatal(err)
		}
		c.ExpectAt(a, "GET /v1/operator/doctor", "", 200, "has lost its data directory")
		c.ExpectAt(a, "GET /v1/operator/doctor", "", 200, "only to a CNAME: db at db.example")
	})
}

func TestDoctorNotesWhatClientsDo(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := &integration.Balanced{Cluster: agenttest.StartCluster(t, 1, 0, integration.DefaultDeny()...), T: t}
		a := c.Leader()
		operator := integration.Grant(t, a, 1, `operator = "read" agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)
		send := func(method, path, body string) string {
			_, text, err := a.Do(t.Context(), method, path, strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
		put := func(path, body string) func() { return func() { c.Put(path, body) } }
		get := func(path string) func() { return func() { send("GET", path, "") } }
		resolve := func(name string) func() {
			return func() { _, _ = a.Exchange("udp", new(dns.Msg).SetQuestion(name, dns.TypeA)) }
		}
		lock := func(key, session string) func() {
			return func() {
				c.Put("/v1/kv/"+key+"?acquire="+strings.Split(send("PUT", "/v1/session/create", session), `"`)[3], "")
				time.Sleep(25 * time.Second)
			}
		}
		repeat := func(n int, path, body string) func() {
			return func() {
				for i := range n {
					c.Put(path, fmt.Sprintf(body, i))
				}
			}
		}
		for _, step := range []struct {
			do   func()
			want string
		}{
			{put("/v1/catalog/register", `{"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "private", "Port": 1}}`), "without an agent"},
			{put(integration.RegisterPath, `{"Name": "private", "Address": "192.0.2.1", "Port": 1}`), "duplicate instances at 192.0.2.1:1"},
			{put(integration.RegisterPath, `{"Name": "private", "Port": 2}`), "with the same ID"},
			{repeat(3, integration.RegisterPath, `{"Name": "private", "Port": 2, "Tags": ["t%d"]}`), "keeps being changed"},
			{put("/v1/traffic/private", `{"Weights": [{"Tag": "t2", "Weight": 0}]}`), `policy gives weight 0 to 1 of the instances of private; \"muster traffic show private\"`},
			{put(integration.RegisterPath, `{"Name": "private.x", "Check": {"TTL": "1h"}}`), "not a valid DNS label"},
			{put("/v1/agent/check/warn/service:private.x", ""), "instances with warnings"},
			{get("/v1/kv/private?token=" + operator), "lacks permission 'key:read'"},
			{get("/v1/health/service/private?token=anonymous"), "hid results"},
			{get("/v1/agent/service/deregister/private"), "method GET not allowed"},
			{resolve("private2.service.consul."), `service \"private2\" has no instances`},
			{resolve("private.service.consul."), `service \"private\" has no instances in the catalog, or ACLs hide them`},
			{put("/v1/agent/token/dns", `{"Token": "`+integration.Grant(t, a, 3, `service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }`)+`"}`), "acl.tokens.dns, which a restart loses"},
			{resolve("v2.private.service.consul."), `lacks the tag \"v2\"`},
			{resolve("private.consul."), "unrecognized name format"},
			{resolve("private.node.consul."), `node \"private\" does not exist`},
			{resolve("private.query.consul."), `prepared query \"private\" does not exist`},
			{resolve("private.example."), "refused names outside"},
			{func() { send("POST", "/v1/query", `{"Name": "private", "Service": {"Service": "gone"}}`) }, "names the service gone"},
			{func() {
				send("POST", "/v1/query", `{"Name": "q", "Token": "`+integration.UUID(9)+`", "Service": {"Service": "private"}}`)
			}, "query q has a token"},
			{lock("private/a", `{}`), "outlives its holder"},
			{lock("private/b", `{"TTL": "10s"}`), "was lost with its session"},
			{repeat(100, "/v1/session/create", `{"Name": "%d"}`), "may leak them"},
			{repeat(500, "/v1/kv/private/hot", "%d"), "Heavy write load"},
			{put("/v1/operator/autopilot/configuration", `{"CleanupDeadServers": false, "LastContactThreshold": "1s", "MaxTrailingLogs": 250}`), "CleanupDeadServers is off"},
			{put("/v1/agent/token/default", `{"Token": "`+integration.Grant(t, a, 2, `key_prefix "" { policy = "read" }`)+`"}`), "access to all keys"},
			{put("/v1/agent/maintenance?enable=true", ""), "is in maintenance mode"},
		} {
			before := send("GET", "/v1/operator/doctor", "")
			step.do()
			time.Sleep(time.Second)
			if after := send("GET", "/v1/operator/doctor", ""); strings.Contains(before, step.want) || !strings.Contains(after, step.want) {
				t.Errorf("%q must be new in %s", step.want, after)
			}
			if text := c.Expect("GET /v1/operator/doctor?token="+operator, "", 200, ""); strings.Contains(text, "private") {
				t.Fatalf("after %q, a name is disclosed: %s", step.want, text)
			}
		}
	})
}

func TestDoctorNotesALateKeepAlive(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, a := &integration.Balanced{T: t}, agenttest.Start(t, agenttest.Etcd())
		a.PostEtcd(t, "/v3/lease/keepalive", `{"ID": 7}`)
		c.ExpectAt(a, "GET /v1/operator/doctor", "", 200, "its lease ended before the keep-alive")
	})
}

func TestDoctorDuringADeployment(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c, a := &integration.Balanced{T: t}, agenttest.Start(t)
		a.Put(t, integration.RegisterPath, `{"Name": "web", "ID": "old", "Check": {"TTL": "1h", "Status": "passing"}}`)
		a.Put(t, integration.RegisterPath, `{"Name": "web", "ID": "new", "Check": {"TTL": "1h"}}`)
		a.Put(t, integration.RegisterPath, `{"Name": "first", "Check": {"TTL": "1h"}}`)
		a.Put(t, integration.RegisterPath, `{"Name": "failed", "Check": {"TTL": "1h", "Status": "passing"}}`)
		time.Sleep(5 * time.Second)
		a.Put(t, "/v1/agent/check/fail/service:failed", "")
		d := integration.AwaitFindings(t, a, "", "error service /failed")
		if notes := fmt.Sprint(d.Notes); strings.Count(notes, "first check") != 2 || strings.Contains(notes, "orphan") {
			t.Errorf("the notes are %s", notes)
		}
		time.Sleep(5 * time.Minute)
		integration.AwaitFindings(t, a, "", "error service /failed", "error service /first", "warning service /web")
		c.ExpectAt(a, "GET /v1/operator/doctor", "", 200, "orphaned")
	})
}

// When the doctor looks up a missing DNS name to explain it, that lookup must not count as another
// failed query.
func TestDoctorForgetsAMissingName(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		a := agenttest.Start(t)
		_, _ = a.Exchange("udp", new(dns.Msg).SetQuestion("gone.service.consul.", dns.TypeA))
		for i, want := range []bool{true, true, false} {
			if d := integration.AwaitFindings(t, a, ""); strings.Contains(fmt.Sprint(d.Notes), "has no instances") != want {
				t.Errorf("examination %d has the notes %v", i, d.Notes)
			}
			time.Sleep(80 * time.Second)
		}
	})
}

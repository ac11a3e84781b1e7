package catalogcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestDeregisterFindsTheIntendedInstance(t *testing.T) {
	a := agenttest.Start(t)
	a.Put(t, "/v1/agent/service/register", `{"Name": "web", "ID": "web-1"}`)
	register := func(node, service, id, more string) {
		a.Put(t, "/v1/catalog/register", fmt.Sprintf(`{"Node": %q, "Address": "192.0.2.1", "Service": {"Service": %q, "ID": %q} %s}`, node, service, id, more))
	}
	register("other", "web", "7f3a", `, "Check": {"CheckID": "serfHealth", "Name": "alive"}`)
	register("other", "web", `a "b"`, "")
	register("external", "db", "db-1", "")
	for i := range 7 {
		register(fmt.Sprint("c", i), "cache", "cache", "")
	}
	for i := range 6 {
		a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name": "api", "ID": "api-%d"}`, i))
	}
	register("c0", "mail", "m1", "")
	register("c1", "mail", "m2", "")
	register("other", "mail", "m3", "")
	for id, want := range map[string]string{
		"7f3a":  `"7f3a" is registered on the node "other": run this command there.`,
		`a "b"`: `"a \"b\"" is registered on the node "other": run this command there.`,
		"web":   `"web" is the name of a service. This agent has its instance "web-1".`,
		"db":    `"db" is the name of a service. Its instance "db-1" is on the node "external", which has no agent: use PUT /v1/catalog/deregister or /v1/catalog/register.`,
		"cache": `"cache" is registered on the nodes "c0", "c1", "c2", "c3", "c4" and 2 more, which have no agent: use PUT /v1/catalog/deregister or /v1/catalog/register.`,
		"api":   `"api" is the name of a service. This agent has its instances "api-0", "api-1", "api-2", "api-3", "api-4" and 1 more.`,
		"mail": `"mail" is the name of a service. Its instances "m1" (node "c0"), "m2" (node "c1") are on other nodes, which have no agent: use PUT /v1/catalog/deregister or /v1/catalog/register.` +
			"\n" + `Its instance "m3" is on the node "other": run this command there.`,
		"none": `not the service name.)`,
	} {
		got := runLine("", "services", "deregister", "-http-addr="+a.HTTP, "-id="+id)
		if got.Code != 1 || !strings.HasSuffix(got.Err, want+"\n") {
			t.Errorf("%s: got %+v, want the ending %s", id, got, want)
		}
		first, _, _ := strings.Cut(got.Err, "\n")
		if id != "none" && (strings.Contains(got.Err, "Ensure that") || !strings.Contains(first, fmt.Sprintf("%q is ", id))) {
			t.Errorf("%s: got %q, want the cause first, without the agent's hint", id, got.Err)
		}
	}
}

func TestRegisterAndDeregisterADirectory(t *testing.T) {
	a := agenttest.Start(t)
	dir := filepath.Dir(clitest.WriteFile(t, "db.json", `{"service": {"name": "db"}}`))
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	run := func(verb, path string) clitest.Result {
		return runLine("", "services", verb, "-http-addr="+a.HTTP, path)
	}
	write("agent.hcl", `log_level = "info"`)
	write("checks.hcl", `check { id = "up", name = "up", service_id = "pool", ttl = "1h" }`)
	write("pool.hcl", `service { nam = "pool" }`)
	run("register", dir).Check(t, clitest.Want{Err: "pool.hcl:1:11", Code: 1})

	write("pool.hcl", `service { name = "pool" }`)
	run("register", dir).Check(t, clitest.Want{Out: clitest.Lines("Registered service: db", "Registered service: pool")})
	var checks map[string]struct{ ServiceID string }
	if err := a.GetJSON(t.Context(), "/v1/agent/checks", &checks); err != nil || checks["up"].ServiceID != "pool" {
		t.Errorf("got the checks %+v, %v", checks, err)
	}
	run("deregister", dir).Check(t, clitest.Want{Out: clitest.Lines("Deregistered service: db", "Deregistered service: pool")})

	empty := t.TempDir()
	run("register", empty).Check(t, clitest.Want{Err: "no service definitions in " + empty, Code: 1})
}

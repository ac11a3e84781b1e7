package catalogcmd

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

const management = "11111111-0000-4000-8000-000000000001"

// awaitOutput runs a command line until it exits with code and prints the wanted texts. A text that
// begins with "!" must be absent.
func awaitOutput(t *testing.T, a *agenttest.Agent, token, line string, code int, want ...string) {
	t.Helper()
	words := strings.Fields(line)
	args := append([]string{words[0], "-http-addr=" + a.HTTP, "-token=" + token}, words[1:]...)
	agenttest.Eventually(t, line, func() error {
		got := runLine("", args...)
		for _, w := range want {
			if text, negated := strings.CutPrefix(w, "!"); got.Code != code || strings.Contains(got.Out+got.Err, text) == negated {
				return fmt.Errorf("got %+v, want exit code %d and %q", got, code, w)
			}
		}
		return nil
	})
}

func tokenWith(t *testing.T, a *agenttest.Agent, name, rules string) string {
	t.Helper()
	a.Put(t, "/v1/acl/policy", fmt.Sprintf(`{"Name":%q,"Rules":%q}`, name, rules))
	_, text, err := a.Do(t.Context(), http.MethodPut, "/v1/acl/token", strings.NewReader(`{"Policies":[{"Name":"`+name+`"}]}`))
	if err != nil {
		t.Fatal(err)
	}
	return clitest.DecodeJSON[struct{ SecretID string }](t, text).SecretID
}

func TestRejectedRegistration(t *testing.T) {
	a := agenttest.Start(t, agenttest.Token(management), agenttest.HCL(fmt.Sprintf(`service { name = "shop" id = "blue" port = 80 }
		acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q dns = %[1]q } }`, management)))
	const fix = "muster acl token create -service-identity=shop"
	awaitOutput(t, a, management, "why shop", 1, "shop: the only instance is unavailable", "blue on n1 is NOT IN THE CATALOG", "service:write", fix, "muster reload")
	awaitOutput(t, a, management, "why -format=json SHOP", 1, `"ServiceID": "blue"`, `"Cause"`)
	awaitOutput(t, a, management, "why blue", 1, "shop with ID blue: this instance is unavailable", "NOT IN THE CATALOG")
	awaitOutput(t, a, management, "why -node=other blue", 2, "no instance with that ID is known on other")
	awaitOutput(t, a, management, "why -node=other shop", 2, "!blue", "!history")
	awaitOutput(t, a, management, "dns shop.service.consul", 1, "blue on n1 is not in the catalog", "service:write", fix)

	for _, token := range []string{"", tokenWith(t, a, "nodes", `node_prefix "" { policy = "read" }`), tokenWith(t, a, "shop", `service "shop" { policy = "read" }`)} {
		awaitOutput(t, a, token, "why shop", 2, "!blue")
		awaitOutput(t, a, token, "dns -format=json shop.service.consul", 1, "NXDOMAIN", "!blue")
		awaitOutput(t, a, token, "why blue", 2, "!shop")
		awaitOutput(t, a, token, "why consl", 2, "!Did you mean")
	}

	a.Put(t, "/v1/agent/token/config_file_service_registration", `{"Token":"`+management+`"}`)
	awaitOutput(t, a, management, "why shop", 0, "the only instance is available", "!CATALOG")

	a.Put(t, "/v1/agent/token/dns", `{"Token":"deleted"}`)
	awaitOutput(t, a, management, "dns shop.service.consul", 1, "blue on n1", "the servers reject the agent's DNS token", "!deleted")
}

func TestSuggestions(t *testing.T) {
	a := agenttest.Start(t)
	a.Put(t, "/v1/agent/service/register", `{"Name":"web"}`)
	a.Put(t, "/v1/agent/service/register", `{"Name":"db"}`)
	for _, name := range []string{"wbe", "web.service.consul", "v2.wbe.service.dc1.consul.", "_web._tcp.service.consul"} {
		awaitOutput(t, a, "", "why "+name, 2, `Did you mean "web"?`, "!history")
	}
	for _, name := range []string{"web", "web.service", "wbe.service.consul"} {
		awaitOutput(t, a, "", "dns "+name, 1, `Did you mean "web.service.consul"?`)
	}
	awaitOutput(t, a, "", "why billing", 2, "!Did you mean")
	for _, name := range []string{"example.com", "billing.service.consul", "v9.web.service.consul"} {
		awaitOutput(t, a, "", "dns "+name, 1, "!Did you mean")
	}
}

func TestDefinitionThatNoAgentRuns(t *testing.T) {
	a := agenttest.Start(t)
	register := func(status string) {
		a.Put(t, "/v1/catalog/register", `{"Node":"ext","Address":"192.0.2.1","Service":{"Service":"db"},
			"Check":{"CheckID":"up","ServiceID":"db","Status":"`+status+`","Definition":{"TCP":"db:1","Interval":"10s"}}}`)
	}
	register("passing")
	awaitOutput(t, a, "", "why db", 0, "no agent runs the Definition of check up; it stays passing")
	register("critical")
	awaitOutput(t, a, "", "why db", 1, "it stays critical", "with an agent instead", "!test the check's target")
	a.Put(t, "/v1/agent/service/register", fmt.Sprintf(`{"Name":"web","Check":{"TCP":%q,"Interval":"1s"}}`, a.HTTP))
	awaitOutput(t, a, "", "why web", 0, "!Definition")
}

// An agent does not store a registration that it has rejected. "muster why" therefore reports the
// service as unknown there, as it does at other agents.
func TestServiceOfARefusedRequestIsUnknown(t *testing.T) {
	a := agenttest.Start(t)
	if status, _, _ := a.Do(t.Context(), http.MethodPut, "/v1/agent/service/register", strings.NewReader(`{"Name": "shop", "Check": {"HTTP": "http://localhost"}}`)); status != http.StatusBadRequest {
		t.Fatalf("got status %d", status)
	}
	awaitOutput(t, a, "", "why shop", 2, "rejected its registration")
	awaitOutput(t, a, "", "why -format=json shop", 2, `"Refused": true`)
	a.Put(t, "/v1/agent/service/register", `{"Name": "shop", "ID": "other", "Port": 80, "Check": {"TTL": "1h"}}`)
	awaitOutput(t, a, "", "why shop", 1, "rejected its registration", "other on n1")
}

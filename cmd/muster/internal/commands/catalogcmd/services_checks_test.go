package catalogcmd

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestChecksBesideAServiceAreSentWithIt(t *testing.T) {
	const checkPath = "PUT /v1/agent/check/register"
	checks := clitest.WriteFile(t, "checks.hcl", `
		check { id = "alive" service_id = "web" ttl = "2m" }
		check { id = "own" service_id = "web" ttl = "1m" token = "check" }
		check { name = "disk" ttl = "1m" }
		check { name = "disk" ttl = "3m" token = "node" interval = "0s" success_before_passing = 2 }`)
	service := clitest.WriteFile(t, "web.hcl", `service { name = "web" token = "service" check { id = "alive" ttl = "1m" } }
		check { id = "same" service_id = "web" ttl = "1m" token = "service" }`)
	stub := clitest.NewAgent(t, map[string]clitest.Response{registerPath: {}, checkPath: {}})
	runLine("", "services", "register", "-http-addr="+stub.Address(), checks, service).
		Check(t, clitest.Want{Out: "Registered node check: disk\nRegistered service: web\n", Err: "check.success_before_passing has no effect"})

	var got []string
	for _, r := range stub.Requests {
		if strings.HasPrefix(r.Line, http.MethodPut) {
			body := clitest.DecodeJSON[struct {
				ID, ServiceID, TTL string
				Checks             []struct{ CheckID, TTL string }
			}](t, r.Body)
			got = append(got, fmt.Sprint(r.Line, " ", r.Header.Get("X-Consul-Token"), " ", body))
		}
	}
	want := []string{
		checkPath + " node {disk  3m0s []}",
		registerPath + " service {web   [{alive 2m0s} {own 1m0s} {same 1m0s}]}",
		checkPath + " check {own web 1m0s []}",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestInvalidCheckBesideAServiceRegistersNothing(t *testing.T) {
	stub := clitest.NewAgent(t, nil)
	file := clitest.WriteFile(t, "web.hcl", `service { name = "web" } check { id = "alive" service_id = "web" tcp = "web:80" }`)
	runLine("", "services", "register", "-http-addr="+stub.Address(), file).Check(t, clitest.Want{Err: `check "alive"`, Code: 1})
	if lines := stub.Lines(); len(lines) > 0 {
		t.Errorf("the agent received %q", lines)
	}
}

func TestFileWithChecksIsRegisteredAndDeregistered(t *testing.T) {
	a := agenttest.Start(t, agenttest.Token(management), agenttest.HCL(fmt.Sprintf(`service { name = "db" }
		acl { enabled = true default_policy = "deny" tokens { initial_management = %[1]q agent = %[1]q config_file_service_registration = %[1]q } }`, management)))
	file := clitest.WriteFile(t, "web.hcl", fmt.Sprintf(`service { name = "web" token = %q check { ttl = "1m" } }
		check { id = "alive" service_id = "web" ttl = "1m" }
		check { id = "disk" ttl = "1m" token = %[2]q }
		check { id = "query" service_id = "db" ttl = "1m" token = %[2]q }`, tokenWith(t, a, "web", `service "web" { policy = "write" }`), management))
	run := func(want clitest.Want, wantChecks string, words ...string) {
		t.Helper()
		runLine("", slices.Concat([]string{"services"}, words, []string{"-http-addr=" + a.HTTP, file})...).Check(t, want)
		_, text, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/checks", nil)
		if err != nil {
			t.Fatal(err)
		}
		checks := clitest.DecodeJSON[map[string]struct{ ServiceID string }](t, text)
		var got []string
		for _, id := range slices.Sorted(maps.Keys(checks)) {
			got = append(got, id+"="+checks[id].ServiceID)
		}
		if strings.Join(got, " ") != wantChecks {
			t.Errorf("after %q the checks are %q, want %s", words, got, wantChecks)
		}
	}
	const all = "alive=web disk= query=db service:web=web"
	registered := clitest.Want{Out: "Registered node check: disk\nRegistered check: query\nRegistered service: web\n"}
	run(registered, all, "register")
	run(registered, all, "register")
	run(registered, all, "register", "-replace-checks")
	run(clitest.Want{Out: "Deregistered service: web\nDeregistered node check: disk\nDeregistered check: query\n"}, "", "deregister")

	// Simulate a failed registration that has left only the node check behind. Deregistering the
	// file must still remove that check.
	a.Put(t, "/v1/agent/check/register", `{"Name":"disk","TTL":"1m"}`)
	run(clitest.Want{Out: "Deregistered node check: disk\n", Err: `cannot deregister the service "web"`, Code: 1}, "", "deregister")

	// The checks of the file are not registered, but another instance has a check with one of their
	// IDs. That check must stay.
	a.Put(t, "/v1/agent/service/register", `{"Name":"web"}`)
	a.Put(t, "/v1/agent/check/register", `{"Name":"disk","ServiceID":"db","TTL":"1m"}`)
	run(clitest.Want{Out: "Deregistered service: web\n", Err: `the node check "disk" is not registered`}, "disk=db", "deregister")
}

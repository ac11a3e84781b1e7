package security_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// TestAccessComesToARunningCluster enables ACLs on a cluster under load, following the steps in the
// manual. Clients that send no token keep working with their agents' default tokens. Requests may
// fail only at an agent that is restarting.
func TestAccessComesToARunningCluster(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testAccessComesToARunningCluster)
}

func testAccessComesToARunningCluster(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 1)
	var targets []agenttest.Target
	for _, a := range c.Agents() {
		targets = append(targets, a.Target())
	}
	load := agenttest.StartLoad("acl", 1, 2, targets)
	load.Calm()
	told := 0
	renew := func(settings string, agents ...*agenttest.Agent) {
		t.Helper()
		for _, a := range agents {
			a.Renew(agenttest.HCL(settings))
			for _, other := range c.Agents() {
				before := load.Answered(other.Name)
				c.Eventually("clients are served by "+other.Name, func() error {
					n := load.Answered(other.Name) - before
					return integration.Check(n >= 3, "%d requests were answered", n)
				})
			}
			failures := load.Failures()
			for _, f := range failures[told:] {
				if f.Agent != a.Name {
					t.Errorf("the restart of %s was noticed at %s: %s", a.Name, f.Agent, f.Text)
				}
			}
			told = len(failures)
		}
	}
	ask := func(a *agenttest.Agent, path, token, body string) (answer struct{ SecretID string }) {
		t.Helper()
		status, text, err := a.Do(t.Context(), http.MethodPut, path+"?token="+token, strings.NewReader(body))
		if err != nil || status != http.StatusOK {
			t.Fatalf("%s at %s: %d %s %v", path, a.Name, status, text, err)
		}
		_ = json.Unmarshal([]byte(text), &answer) // not all answers are objects
		return answer
	}

	renew(`acl { enabled = true, enable_token_persistence = true }`, c.Agents()...)
	root := ask(c.Clients[0], "/v1/acl/bootstrap", "", "").SecretID
	ask(c.Clients[0], "/v1/acl/policy", root, `{"Name": "as-before", "Rules": "key_prefix \"\" { policy = \"write\" } service_prefix \"\" { policy = \"write\" } node_prefix \"\" { policy = \"write\" } agent_prefix \"\" { policy = \"read\" }"}`)
	asBefore := ask(c.Clients[0], "/v1/acl/token", root, `{"Policies": [{"Name": "as-before"}]}`).SecretID
	for _, a := range c.Agents() {
		own := ask(a, "/v1/acl/token", root, fmt.Sprintf(`{"NodeIdentities": [{"NodeName": %q, "Datacenter": "dc1"}]}`, a.Name)).SecretID
		ask(a, "/v1/agent/token/agent", root, fmt.Sprintf(`{"Token": %q}`, own))
		ask(a, "/v1/agent/token/default", root, fmt.Sprintf(`{"Token": %q}`, asBefore))
	}
	renew(`acl { default_policy = "deny" }`, c.Servers...)

	load.Stop()
	if err := load.Finish(); err != nil {
		t.Error(err)
	}
	for _, a := range c.Agents() {
		if status, text, err := a.Do(t.Context(), http.MethodGet, "/v1/kv/a?token=anonymous", nil); err != nil || status != http.StatusForbidden {
			t.Errorf("%s lets everybody read: %d %s %v", a.Name, status, text, err)
		}
	}
}

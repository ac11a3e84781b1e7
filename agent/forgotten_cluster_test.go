package agent_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// An agent does not notice by itself that its node was removed from the catalog. What is
// registered with it is back soon after the leader found that out, and not only at the next
// regular comparison.
func TestRemovedNodeComesBackWithItsServices(t *testing.T) {
	agenttest.Virtual(t, testRemovedNodeComesBackWithItsServices)
}

func testRemovedNodeComesBackWithItsServices(t *testing.T) {
	c := agenttest.StartCluster(t, 1, 1)
	ctx, server, client := t.Context(), c.Servers[0], c.Clients[0]
	put := func(at *agenttest.Agent, path, body string) {
		t.Helper()
		if status, answer, err := at.Do(ctx, http.MethodPut, path, strings.NewReader(body)); err != nil || status != http.StatusOK {
			t.Fatal(status, answer, err)
		}
	}
	stands := func() error {
		var list []struct{ ServiceID string }
		if err := server.GetJSON(ctx, "/v1/catalog/service/web", &list); err != nil || len(list) != 1 {
			return fmt.Errorf("the instances are %v: %w", list, err)
		}
		return nil
	}
	put(client, "/v1/agent/service/register", `{"Name":"web"}`)
	c.Eventually("the instance is in the catalog", stands)
	c.Eventually("the leader knows the agent", func() error { return hasCheck(t, server, client.Name, "serfHealth") })
	put(server, "/v1/catalog/deregister", fmt.Sprintf(`{"Node":%q}`, client.Name))
	c.AddClient("c2") // the leader looks at the members when one comes
	c.Eventually("the instance is back", stands)
}

// hasCheck tells whether a node has a check in the catalog.
func hasCheck(t *testing.T, at *agenttest.Agent, node, id string) error {
	t.Helper()
	var checks []struct{ CheckID string }
	if err := at.GetJSON(t.Context(), "/v1/health/node/"+node, &checks); err != nil {
		return err
	}
	for _, c := range checks {
		if c.CheckID == id {
			return nil
		}
	}
	return fmt.Errorf("the checks are %v", checks)
}

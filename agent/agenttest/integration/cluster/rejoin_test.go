package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/process/datadir"
)

func TestAServerThatWasAwayForTooLongDoesNotStart(t *testing.T) {
	dir := t.TempDir()
	a := agenttest.Start(t, agenttest.OnDisk(dir))
	if err := a.Stop(); err != nil {
		t.Fatal(err)
	}
	seen := filepath.Join(dir, "server_metadata.json")
	if _, err := os.Stat(seen); err != nil {
		t.Error(err)
	}
	if err := os.WriteFile(seen, []byte(`{"last_seen_unix": 1500000000}`), 0o600); err != nil {
		t.Fatal(err)
	}
	server := "server = true\nbootstrap_expect = 1\ndata_dir = " + strconv.Quote(dir)
	if _, err := agent.New(integration.AgentOptions(t, server)); err == nil {
		t.Fatal("it started")
	} else if away, ok := errors.AsType[*datadir.AwayError](err); !ok || away.Path != dir {
		t.Errorf("got %v", err)
	}
	// The agent starts despite its long downtime if it is a client agent, or if
	// server_rejoin_age_max allows that downtime.
	for _, hcl := range []string{"data_dir = " + strconv.Quote(dir), server + "\nserver_rejoin_age_max = \"1000000h\""} {
		made, err := agent.New(integration.AgentOptions(t, hcl))
		if err != nil {
			t.Fatalf("%s: %v", hcl, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := made.Run(ctx); err != nil {
			t.Error(err)
		}
	}
}

// An agent does not notice by itself that its node was removed from the catalog. Its services must
// return soon after the leader notices the removal, and not only at the agent's next periodic
// anti-entropy sync.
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
	c.AddClient("c2") // a joining member makes the leader examine all members
	c.Eventually("the instance is back", stands)
}

// hasCheck returns an error unless the catalog has the given check for the node.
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

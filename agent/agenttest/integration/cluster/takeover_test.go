package cluster_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// readTree returns the content of each file below dir.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	root, tree := os.DirFS(dir), map[string]string{}
	err := fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := fs.ReadFile(root, path)
		tree[path] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

func TestTakeOverConsulClient(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const (
		recorded = "testdata/consul-client"
		token    = "11111111-0000-4000-8000-000000000002" // the token of the recorded services
		shared   = `encrypt = "bmV3IGdvc3NpcCBrZXkgMQ==", acl { enabled = true, default_policy = "deny", enable_token_persistence = true }`
	)
	dir, log := t.TempDir(), new(agenttest.Buffer)
	if err := os.CopyFS(dir, os.DirFS(recorded+"/data")); err != nil {
		t.Fatal(err)
	}
	original := readTree(t, dir)
	server := agenttest.Start(t, agenttest.Token(token), agenttest.HCL(shared), agenttest.HCL(`acl { tokens {
		initial_management = "`+token+`", agent = "`+token+`", initial_agents { host1 = "11111111-0000-4000-8000-000000000003" } } }`))
	hcl := fmt.Sprintf("%s\nretry_join = [%q]", shared, server.GossipAddr())

	// The first round takes over the Consul client's data directory. The second takes it over
	// again, as after a rollback to Consul.
	for range 2 {
		before := readTree(t, dir)
		busy := integration.ClientOptions(t, dir, log, hcl+"\nnode_id = \""+token+`"`)
		busy.Hooks.GossipAddr = netip.MustParseAddrPort(server.GossipAddr())
		if _, err := agent.New(busy); err == nil || !maps.Equal(before, readTree(t, dir)) {
			t.Fatalf("with its gossip port in use, the agent must fail and change nothing; got %v", err)
		}

		url, stop := integration.RunClient(t, integration.ClientOptions(t, dir, log, hcl))
		for _, list := range []string{"services", "checks"} {
			want := comparableEntries(readTree(t, recorded)[list+".json"])
			agenttest.Eventually(t, "the agent lists Consul's "+list, func() error {
				if got := integration.Do(t, "GET", url+"/v1/agent/"+list+"?token="+token, ""); len(want) == 0 || !reflect.DeepEqual(comparableEntries(got.Body), want) {
					return fmt.Errorf("got %d %v\nwant %v", got.Code, comparableEntries(got.Body), want)
				}
				return nil
			})
		}
		agenttest.Eventually(t, "the stored tokens register the node and its services", func() error {
			got := integration.Do(t, "GET", server.URL("/v1/health/service/web?token="+token), "").Body
			if !strings.Contains(got, original["node-id"]) || !strings.Contains(got, "85%") {
				return fmt.Errorf("got %s", got)
			}
			return nil
		})
		for _, query := range []string{"enable=false", "enable=true&reason=upgrade"} {
			if got := integration.Do(t, "PUT", url+"/v1/agent/service/maintenance/batch1?token="+token+"&"+query, ""); got.Code != 200 {
				t.Fatal(got)
			}
		}
		stop()
	}

	after := readTree(t, dir)
	for path, content := range original {
		const noDefinition = `"ChkType":null`
		if rewritten := strings.Contains(content, noDefinition); rewritten && !strings.Contains(after[path], noDefinition) || !rewritten && after[path] != content {
			t.Errorf("%s changed from %s to %s", path, content, after[path])
		}
	}
	if after["gossip/local.snapshot"] == "" || strings.Count(log.String(), "Took over") != 1 {
		t.Errorf("want a member snapshot in gossip/ and one takeover message; the log is\n%s", log.String())
	}
}

// comparableEntries decodes a list of services or checks, without what a restart changes: the
// service from a configuration file, and the results of checks that run.
func comparableEntries(text string) (entries map[string]map[string]any) {
	_ = json.Unmarshal([]byte(text), &entries) // an error response has no entries
	delete(entries, "from-file")
	for _, id := range []string{"api-alias", "api-http", "api-tcp"} {
		delete(entries[id], "Status")
		delete(entries[id], "Output")
	}
	return entries
}

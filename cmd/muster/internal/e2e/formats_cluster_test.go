package e2e

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

var recordCluster = flag.String("record-cluster", "", "`version=binary` of a release, whose cluster TestRecordCluster writes to testdata/clusters/version")

// recordedCluster holds the responses that three servers of a release gave before they stopped.
type recordedCluster struct {
	Answers map[string]recordedAnswer `json:"answers"`
	NodeIDs map[string]string         `json:"node_ids"`
	Objects []objectSet               `json:"objects,omitempty"` // release 0.1 has no ACLs or sessions
}

// newRecordedCluster returns three servers with a gossip key. Their data directories contain their
// addresses, so the ports are fixed, and only one such cluster can run at a time.
func newRecordedCluster(t *testing.T, hcl string) *proctest.Cluster {
	t.Helper()
	const firstPort = 11450
	c := proctest.NewCluster(t, 3, 0, hcl+`
encrypt = "Zml4dHVyZS1jbHVzdGVyLWdvc3NpcC1rZXktMDAwMDA="
raft_snapshot_threshold = 20
raft_snapshot_interval = "500ms"
raft_trailing_logs = 5`)
	for i, s := range c.Servers {
		s.Ports.Server, s.Ports.LAN = firstPort+2*i, firstPort+2*i+1
		c.Join[i] = s.GossipAddress()
	}
	return c
}

// TestStoppedClusters starts this version on the data directories of three servers of a release
// that is too old for a rolling upgrade. Each server must have all data, and accept writes.
func TestStoppedClusters(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"0.1.0", "0.12.0"} {
		t.Run(version, func(t *testing.T) {
			folder := filepath.Join("testdata", "clusters", version)
			want := clitest.DecodeJSON[recordedCluster](t, readPage(t, filepath.Join(folder, "expected.json")))
			hcl := ""
			if len(want.Objects) > 0 {
				hcl = recordedACLs
			}
			c := newRecordedCluster(t, hcl)
			for _, s := range c.Servers {
				if err := unpack(filepath.Join(folder, s.Name+".tar.gz"), s.Dir); err != nil {
					t.Fatal(err)
				}
			}
			c.Start(t)
			for _, s := range c.Servers {
				expectAnswers(t, s, want.Answers, want.NodeIDs[s.Name], nil)
			}
			for _, set := range want.Objects {
				set.use(t, c.Servers[0])
			}
			for _, s := range c.Servers {
				sendChanges(t, s, []recordedChange{{"/v1/kv/upgraded", s.Name}})
			}
		})
	}
}

// TestRecordCluster runs a release's binary to record the data that TestStoppedClusters checks.
// Half of the data is in Raft snapshots, and the rest in the logs.
func TestRecordCluster(t *testing.T) {
	version, path, ok := strings.Cut(*recordCluster, "=")
	if !ok {
		t.Skip("only with -record-cluster")
	}
	folder := filepath.Join("testdata", "clusters", version)
	if err := os.MkdirAll(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	// Stale reads show each server's own copy of the data.
	paths := []string{"/v1/kv/?recurse&stale", "/v1/catalog/services?stale", "/v1/health/service/web?stale", "/v1/catalog/service/own?stale"}
	hcl, hasACLs := "", version != "0.1.0"
	if hasACLs {
		hcl = bootstrapACLs
		for _, list := range []string{"acl/tokens", "acl/policies", "acl/roles", "acl/auth-methods", "acl/binding-rules", "session/list", "query"} {
			paths = append(paths, fmt.Sprintf("/v1/%s?stale", list))
		}
	}
	c := newRecordedCluster(t, hcl)
	c.Binary = path
	c.Start(t)
	leader, want := c.Leader(t), recordedCluster{NodeIDs: map[string]string{}}
	if hasACLs {
		want.Objects = append(want.Objects, createObjects(t, leader, "in-snapshot"))
	}
	sendChanges(t, leader, changesInSnapshot())
	for _, s := range c.Servers {
		awaitStoredSnapshot(t, s)
	}
	sendChanges(t, leader, changesBehindSnapshot())
	eventually(t, settleLimit, "the agent has synced its instance", func(ctx context.Context) error {
		var checks []struct{ Status string }
		if err := leader.Get(ctx, "/v1/health/checks/own", &checks); err != nil || len(checks) != 1 || checks[0].Status != "warning" {
			return fmt.Errorf("got %v, %v", checks, err)
		}
		return nil
	})
	want.Answers = recordAnswers(t, leader, paths...)
	for _, s := range c.Servers {
		expectAnswers(t, s, want.Answers, "", nil)
	}
	for _, s := range c.Servers {
		s.Signal(t, syscall.SIGTERM)
	}
	for _, s := range c.Servers {
		s.Wait(t)
		packDirectory(t, s.Config, filepath.Join(folder, s.Name+".tar.gz"))
		want.NodeIDs[s.Name] = strings.TrimSpace(readPage(t, filepath.Join(s.DataDir(), "node-id")))
	}
	text, err := json.MarshalIndent(want, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(folder, "expected.json"), append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

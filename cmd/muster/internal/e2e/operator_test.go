package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// After "operator raft recover", the only remaining server of a cluster starts again with all its
// data.
func TestE2ERecover(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := proctest.NewConfig(t, "")
	data := s.DataDir()
	p := startServer(t, s)
	if _, err := p.Client.KV().Put(&api.KVPair{Key: "kept", Value: []byte("yes")}, nil); err != nil {
		t.Fatal(err)
	}
	muster(t, p, "operator", "raft", "recover", data).Check(t, clitest.Want{Err: "is running; stop all servers", Code: 1})
	p.Kill(t)

	id, err := os.ReadFile(filepath.Join(data, "node-id"))
	if err != nil {
		t.Fatal(err)
	}
	server := strings.TrimSpace(string(id))
	looked := runMuster(t, "operator", "raft", "recover", data)
	for _, want := range []string{"recommended\n", "Recover from server " + server + " (" + data + ").", "logs of 1 of 1 voters", "Nothing was written."} {
		if looked.Code != 0 || looked.Err != "" || !strings.Contains(looked.Out, want) {
			t.Fatalf("exit code %d, no %q in %s%s", looked.Code, want, looked.Out, looked.Err)
		}
	}
	peers := filepath.Join(data, "raft", "peers.json")
	wrote := runMuster(t, "operator", "raft", "recover", "-write", data)
	if wrote.Code != 0 || !strings.Contains(wrote.Out, "WRITTEN: "+peers) {
		t.Fatalf("exit code %d: %s%s", wrote.Code, wrote.Out, wrote.Err)
	}

	p = startServer(t, s)
	if _, err := os.Stat(peers); !os.IsNotExist(err) {
		t.Errorf("peers.json is still there: %v", err)
	}
	pair, _, err := p.Client.KV().Get("kept", nil)
	if err != nil || pair == nil || string(pair.Value) != "yes" {
		t.Errorf("the key after the recovery: %v, %v", pair, err)
	}
}

// TestE2EOperator runs the "muster operator" commands against a single server.
func TestE2EOperator(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, ""))
	for _, step := range []struct {
		line string
		want clitest.Want
	}{
		{"operator raft remove-peer -id=11111111-2222-4333-8444-555555555541",
			clitest.Want{Err: `id "11111111-2222-4333-8444-555555555541" was not found in the Raft configuration`, Code: 1}},
		{"operator raft remove-peer -address=127.0.0.1:1", clitest.Want{Err: `address "127.0.0.1:1" was not found in the Raft configuration`, Code: 1}},
		{"operator raft transfer-leader", clitest.Want{Err: "cannot find peer", Code: 1}},
		{"operator raft transfer-leader -id=zz", clitest.Want{Err: "Could not find address for server id zz", Code: 1}},
		{"operator autopilot set-config -cleanup-dead-servers=false -max-trailing-logs=500", clitest.Want{Out: "Configuration updated!\n"}},
		{"operator autopilot get-config", clitest.Want{Out: clitest.Lines("CleanupDeadServers = false", "LastContactThreshold = 200ms", "MaxTrailingLogs = 500", "MinQuorum = 0",
			"ServerStabilizationTime = 10s", `RedundancyZoneTag = ""`, "DisableUpgradeMigration = false", `UpgradeVersionTag = ""`)}},
		{"force-leave who", clitest.Want{Err: "agent: No node found with name 'who'", Code: 1}},
		{"join 127.0.0.1:1", clitest.Want{Err: "Failed to join 127.0.0.1:1", Code: 1}},
	} {
		t.Run(step.line, func(t *testing.T) {
			muster(t, p, strings.Fields(step.line)...).Check(t, step.want)
		})
	}
	for line, want := range map[string]string{
		"operator raft list-peers": "leader  true   3             ",
		"operator autopilot state": "Failure Tolerance:            0\n",
		"operator usage instances": "Billable Service Instances Total: 0\n",
	} {
		if got := muster(t, p, strings.Fields(line)...); got.Code != 0 || !strings.Contains(got.Out, want) {
			t.Errorf("%s: exit code %d, %s%s want %q in it", line, got.Code, got.Out, got.Err, want)
		}
	}
}

// TestE2ESnapshot saves, inspects and restores a snapshot.
func TestE2ESnapshot(t *testing.T) {
	t.Parallel()
	p := startServer(t, proctest.NewConfig(t, ""))
	file := filepath.Join(t.TempDir(), "x.snap")
	backups := filepath.Join(t.TempDir(), "backups")
	put := func(value string) {
		t.Helper()
		if _, err := p.Client.KV().Put(&api.KVPair{Key: "app/a", Value: []byte(value)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	put("before")
	if got := muster(t, p, "snapshot", "save", file); got.Code != 0 || !strings.HasPrefix(got.Out, "Saved and verified snapshot to index ") {
		t.Fatalf("exit code %d: %s%s", got.Code, got.Out, got.Err)
	}
	put("after")
	if got := muster(t, p, "snapshot", "inspect", "-kvdetails", file); got.Code != 0 || !strings.Contains(got.Out, "\n app/a ") {
		t.Errorf("exit code %d: %s%s", got.Code, got.Out, got.Err)
	}
	if got := muster(t, p, "snapshot", "decode", file); got.Code != 0 || !strings.Contains(got.Out, `"Key":"app/a"`) {
		t.Errorf("exit code %d: %s%s", got.Code, got.Out, got.Err)
	}
	if got := muster(t, p, "snapshot", "agent", "-once", "-local-path="+backups); got.Code != 0 || !archiveName.MatchString(clitest.FileNames(t, backups)) {
		t.Errorf("exit code %d, the folder holds %q: %s%s", got.Code, clitest.FileNames(t, backups), got.Out, got.Err)
	}
	muster(t, p, "snapshot", "restore", p.File()).Check(t, clitest.Want{Err: "failed to decompress snapshot: gzip: invalid header", Code: 1})
	muster(t, p, "kv", "get", "app/a").Check(t, clitest.Want{Out: "after\n"})
	muster(t, p, "snapshot", "restore", file).Check(t, clitest.Want{Out: "Restored snapshot\n"})
	muster(t, p, "kv", "get", "app/a").Check(t, clitest.Want{Out: "before\n"})
	put("on and on")
}

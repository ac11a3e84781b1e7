package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// threeServers starts a cluster and waits until it is healthy.
func threeServers(t *testing.T) *proctest.Cluster {
	t.Helper()
	c := newCluster(t, 3, 0, "")
	c.Start(t)
	return c
}

// expectPeers waits until the agent lists want voters, exactly one of which is the leader.
func expectPeers(t *testing.T, p *proctest.Agent, want int) {
	t.Helper()
	eventually(t, settleLimit, fmt.Sprintf("%d servers vote", want), func(context.Context) error {
		got := muster(t, p, "operator", "raft", "list-peers")
		voters, leaders := strings.Count(got.Out, "  true   3 "), strings.Count(got.Out, "  leader  ")
		if got.Code != 0 || voters != want || leaders != 1 {
			return fmt.Errorf("%d voters, %d leaders: %s%s", voters, leaders, got.Out, got.Err)
		}
		return nil
	})
}

// TestE2EClusterCommands runs the commands that change leadership and membership in a cluster of
// three servers.
func TestE2EClusterCommands(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := threeServers(t)
	expectPeers(t, c.Servers[0], 3)
	if got := muster(t, c.Servers[1], "members", "-status=alive").Out; strings.Count(got, "  alive   server  ") != 3 {
		t.Errorf("members:\n%s", got)
	}

	old := c.Leader(t)
	muster(t, c.Servers[0], "operator", "raft", "transfer-leader").Check(t, clitest.Want{Out: "Success\n"})
	leader := c.Leader(t, old)
	if info := muster(t, leader, "info").Out; !strings.Contains(info, "\n\tleader = true\n") {
		t.Errorf("info of the leader:\n%s", info)
	}

	// "muster snapshot agent" saves snapshots repeatedly until it is stopped.
	backups := t.TempDir()
	saver := startMuster(t, "snapshot", "agent", "-interval=1s", "-retain=2", "-local-path="+backups, "-http-addr="+leader.Address())
	eventually(t, settleLimit, "three snapshots are saved", func(context.Context) error {
		if n := strings.Count(saver.Output(), "Saved and verified snapshot to index "); n < 3 {
			return fmt.Errorf("%d are: %s", n, saver.Output())
		}
		return nil
	})
	if code := saver.Stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the snapshot agent exited with code %d", code)
	}
	if kept := strings.Fields(clitest.FileNames(t, backups)); len(kept) > 3 || len(kept) < 2 || !archiveName.MatchString(kept[0]) {
		t.Errorf("kept %s", kept)
	}

	// One follower fails permanently and the other leaves the cluster, so that only the leader
	// remains.
	failed, leaving := c.Followers(leader)[0], c.Followers(leader)[1]
	name := failed.Name
	failed.Kill(t)
	muster(t, leader, "force-leave", "nobody").Check(t, clitest.Want{Err: "No node found with name 'nobody'", Code: 1})
	eventually(t, settleLimit, name+" is failed", func(context.Context) error {
		if got := muster(t, leader, "members", "-status=failed|left"); !strings.Contains(got.Out, name) {
			return fmt.Errorf("members: exit code %d, %s%s", got.Code, got.Out, got.Err)
		}
		return nil
	})
	muster(t, leader, "force-leave", "-prune", name).Check(t, clitest.Want{})
	expectPeers(t, leader, 2)
	muster(t, leaving, "leave").Check(t, clitest.Want{Out: "Graceful leave complete\n"})
	if code := leaving.Wait(t); code != 0 {
		t.Errorf("a server that left exits with %d, want 0", code)
	}
	expectPeers(t, leader, 1)
	muster(t, leader, "kv", "put", "still", "here").Check(t, clitest.Want{Out: "Success! Data written to: still\n"})
}

// After two of three servers are permanently lost, the cluster can be recovered from the third
// server's data.
func TestE2EQuorumLost(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := threeServers(t)
	if _, err := c.Servers[0].Client.KV().Put(&api.KVPair{Key: "kept", Value: []byte("yes")}, nil); err != nil {
		t.Fatal(err)
	}
	survivor := c.Leader(t) // its log has every acknowledged write
	for _, p := range c.Servers {
		p.Kill(t)
	}
	data := survivor.DataDir()
	got := runMuster(t, "operator", "raft", "recover", "-write", data)
	if got.Code != 0 || !strings.Contains(got.Out, "The logs of 1 of 3 voters are present, and a quorum is 2.") || !strings.Contains(got.Out, "WRITTEN: ") {
		t.Fatalf("exit code %d: %s%s", got.Code, got.Out, got.Err)
	}
	if got := runMuster(t, "operator", "raft", "recover", "-write", data); got.Code != 1 || !strings.Contains(got.Err, "peers.json already") {
		t.Errorf("a second time: exit code %d, %s", got.Code, got.Err)
	}
	survivor.Start(t)
	expectPeers(t, survivor, 1)
	muster(t, survivor, "kv", "get", "kept").Check(t, clitest.Want{Out: "yes\n"})
	muster(t, survivor, "kv", "put", "more", "yes").Check(t, clitest.Want{Out: "Success! Data written to: more\n"})
	if _, err := os.Stat(filepath.Join(data, "raft", "peers.json")); !os.IsNotExist(err) {
		t.Errorf("peers.json is still there: %v", err)
	}
}

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// threeServers starts a cluster, and waits until all of it votes.
func threeServers(t *testing.T) []*proctest.Agent {
	t.Helper()
	var servers []*proctest.Agent
	first := ""
	for i := 1; i <= 3; i++ {
		s := proctest.NewConfig(t, "")
		if first == "" {
			first = fmt.Sprintf("127.0.0.1:%d", s.Ports.LAN)
		}
		servers = append(servers, launch(t, s, fmt.Sprintf("-node=n%d", i), "-bootstrap-expect=3", "-retry-join="+first, "-retry-interval=1s"))
	}
	for _, p := range servers {
		p.AwaitLeader(t)
	}
	expectPeers(t, servers[0], 3)
	return servers
}

// expectPeers waits until so many servers vote, one of them as the leader.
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

// leads reports whether a server says that it leads.
func leads(t *testing.T, p *proctest.Agent) bool {
	t.Helper()
	return strings.Contains(muster(t, p, "info").Out, "\n\tleader = true\n")
}

// The commands that change who takes part, on three servers.
func TestE2EClusterCommands(t *testing.T) {
	t.Parallel()
	servers := threeServers(t)
	if got := muster(t, servers[1], "members", "-status=alive").Out; strings.Count(got, "  alive   server  ") != 3 {
		t.Errorf("members:\n%s", got)
	}

	old := ""
	for i, p := range servers {
		if leads(t, p) {
			old = fmt.Sprint(i)
		}
	}
	muster(t, servers[0], "operator", "raft", "transfer-leader").Check(t, clitest.Want{Out: "Success\n"})
	leader := -1
	eventually(t, settleLimit, "another server leads", func(context.Context) error {
		for i, p := range servers {
			if fmt.Sprint(i) != old && leads(t, p) {
				leader = i
				return nil
			}
		}
		return errors.New("none does")
	})

	// Snapshots are saved again and again until somebody says stop.
	backups := t.TempDir()
	agent := exec.Command(binary(t), "snapshot", "agent", "-interval=1s", "-retain=2", "-local-path="+backups, "-http-addr="+servers[leader].Address())
	var printed clitest.Buffer
	agent.Stdout, agent.Stderr = &printed, &printed
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, settleLimit, "three snapshots are saved", func(context.Context) error {
		if n := strings.Count(printed.String(), "Saved and verified snapshot to index "); n < 3 {
			return fmt.Errorf("%d are: %s", n, &printed)
		}
		return nil
	})
	if err := errors.Join(agent.Process.Signal(syscall.SIGTERM), agent.Wait()); err != nil {
		t.Errorf("the snapshot agent ended with %v: %s", err, &printed)
	}
	if kept := strings.Fields(clitest.FileNames(t, backups)); len(kept) > 3 || len(kept) < 2 || !archiveName.MatchString(kept[0]) {
		t.Errorf("kept %s", kept)
	}

	// One fails for good, one leaves, one is left.
	failed, leaving := (leader+1)%3, (leader+2)%3
	name := fmt.Sprintf("n%d", failed+1)
	servers[failed].Kill(t)
	muster(t, servers[leader], "force-leave", "nobody").Check(t, clitest.Want{Err: "No node found with name 'nobody'", Code: 1})
	eventually(t, settleLimit, name+" is failed", func(context.Context) error {
		if got := muster(t, servers[leader], "members", "-status=failed|left"); !strings.Contains(got.Out, name) {
			return fmt.Errorf("members: exit code %d, %s%s", got.Code, got.Out, got.Err)
		}
		return nil
	})
	muster(t, servers[leader], "force-leave", "-prune", name).Check(t, clitest.Want{})
	expectPeers(t, servers[leader], 2)
	muster(t, servers[leaving], "leave").Check(t, clitest.Want{Out: "Graceful leave complete\n"})
	if code := servers[leaving].Wait(t); code != 0 {
		t.Errorf("a server that left exits with %d, want 0", code)
	}
	expectPeers(t, servers[leader], 1)
	muster(t, servers[leader], "kv", "put", "still", "here").Check(t, clitest.Want{Out: "Success! Data written to: still\n"})
}

// Two of three servers are gone for good; what is left of the third goes on.
func TestE2EQuorumLost(t *testing.T) {
	t.Parallel()
	servers := threeServers(t)
	if _, err := servers[0].Client.KV().Put(&api.KVPair{Key: "kept", Value: []byte("yes")}, nil); err != nil {
		t.Fatal(err)
	}
	survivor := servers[0]
	for i, p := range servers {
		if leads(t, p) {
			survivor = servers[i] // what was answered is in its log for sure
		}
	}
	for _, p := range servers {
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
	survivor = startServer(t, survivor.Config)
	expectPeers(t, survivor, 1)
	muster(t, survivor, "kv", "get", "kept").Check(t, clitest.Want{Out: "yes\n"})
	muster(t, survivor, "kv", "put", "more", "yes").Check(t, clitest.Want{Out: "Success! Data written to: more\n"})
	if _, err := os.Stat(filepath.Join(data, "raft", "peers.json")); !os.IsNotExist(err) {
		t.Errorf("peers.json is still there: %v", err)
	}
}

//go:build unix

package cluster_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
)

// The program of an "exec=" entry in retry_join must run again on each attempt, and a failing entry
// must not block the other entries.
func TestJoinByDiscovery(t *testing.T) {
	t.Parallel()
	log, inventory := new(agenttest.Buffer), filepath.Join(t.TempDir(), "inventory")
	server := agenttest.Start(t)
	integration.RunClient(t, integration.ClientOptions(t, t.TempDir(), log, fmt.Sprintf(`retry_join = ["exec=false --key=hush", "exec=cat '%s'"]`, inventory)))
	integration.AwaitLog(t, log, "Join cluster failed")
	if err := os.WriteFile(inventory, []byte(server.GossipAddr()), 0o600); err != nil {
		t.Fatal(err)
	}
	integration.AwaitLog(t, log, "Join cluster completed")
	if text := log.String(); !strings.Contains(text, "exec=false <hidden>: the program exited with status 1") || strings.Contains(text, "hush") {
		t.Errorf("unexpected log:\n%s", text)
	}
}

func TestFailedDiscoveryCountsAsAnAttempt(t *testing.T) {
	t.Parallel()
	a, err := agent.New(integration.AgentOptions(t, "retry_join = [\"exec=true\"]\nretry_max = 2\nretry_interval = \"1ms\""))
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Run(context.Background()); err == nil || !strings.Contains(err.Error(), "in 2 attempts") || !strings.Contains(err.Error(), "resolves to an address") {
		t.Errorf("it ended with %v", err)
	}
}

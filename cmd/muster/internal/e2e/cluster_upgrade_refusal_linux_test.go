package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/version"
)

// TestOldReleaseIsRefused lets a client agent join a server, where one of the two runs a release
// that is too old. The new agent must refuse the old agent, and name both ways to upgrade.
//
// The old agent cannot log the refusal, because gossip has no message for that. The operator of an
// old client agent learns of it from "muster doctor", which the server answers.
func TestOldReleaseIsRefused(t *testing.T) {
	if *upgradeTime == 0 {
		t.Skip("it builds another version: give -upgrade")
	}
	old := buildRelease(t, "0.16.0")
	for name, oldServer := range map[string]bool{"old client agent": false, "old server": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := proctest.NewCluster(t, 1, 1, "")
			server, client := c.Servers[0], c.Clients[0]
			current, refused := server, client
			if oldServer {
				current, refused = client, server
			}
			refused.Binary = old
			server.Start(t)
			server.AwaitLeader(t)
			client.Start(t)

			awaitUpgradeAdvice(t, "the new agent's log", current.Output)
			awaitUpgradeAdvice(t, "the new agent's doctor", func() string { return muster(t, current, "doctor").Out }, "upgrading.md#")
			awaitUpgradeAdvice(t, "muster join", func() string { return muster(t, current, "join", refused.GossipAddress()).Err })
			if !oldServer {
				awaitUpgradeAdvice(t, "the old agent's doctor", func() string {
					return resultOf(t, exec.Command(old, "doctor", "-http-addr="+refused.Address())).Out
				})
			}
			members, err := current.Client.Agent().Members(false)
			isRefused := func(m *api.AgentMember) bool { return m.Name == refused.Name && m.Status == int(gossip.Failed) }
			if !slices.ContainsFunc(members, isRefused) {
				t.Errorf("the new agent does not list the old one as failed: %v", err)
			}
		})
	}
}

// awaitUpgradeAdvice waits until a text names the old release, both ways to upgrade, and each
// string in more.
func awaitUpgradeAdvice(t *testing.T, what string, read func() string, more ...string) {
	t.Helper()
	eventually(t, settleLimit, what+" explains the refusal", func(context.Context) error {
		text := strings.Join(strings.Fields(read()), " ")
		for _, want := range append(more, "runs Muster 0.16.0", "upgrade all agents to "+version.Previous+" first", "stop all agents, upgrade them to this release, and start them") {
			if !strings.Contains(text, want) {
				return fmt.Errorf("%q is missing from %s", want, text)
			}
		}
		return nil
	})
}

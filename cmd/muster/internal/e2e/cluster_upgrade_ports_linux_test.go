package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/agent/membership"
)

// upgradeWithNamedPorts registers named ports while a server of the last release without them is
// still running. Until the ports are stored, the servers can be rolled back.
func upgradeWithNamedPorts(t *testing.T, released string) {
	c := newCluster(t, 3, 2, "")
	next := c.Binary
	c.Binary = released
	c.Start(t)
	restart := func(a *proctest.Agent, binary string) {
		t.Helper()
		a.Stop(t, syscall.SIGTERM)
		a.Binary = binary
		a.Start(t)
		c.AwaitHealthy(t)
	}
	upgraded, old, last := c.Clients[0], c.Clients[1], c.Servers[2]
	for _, a := range append([]*proctest.Agent{upgraded}, c.Servers...) {
		restart(a, next)
	}
	restart(last, released)
	awaitKnownVersion(t, last, append([]*proctest.Agent{upgraded}, c.Servers...))

	// The instance "edited" is in the catalog before it gets its ports, and must stay there.
	if err := upgraded.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{ID: "edited", Name: "web", Address: "127.0.0.1", Port: 1}); err != nil {
		t.Fatal(err)
	}
	expectPorts(t, old, "web.service.consul.", 1)
	registerWithPort(t, upgraded, "edited", 91, 1)
	registerWithPort(t, upgraded, "added", 92, 1)
	eventually(t, settleLimit, "muster why names the old server", func(context.Context) error {
		out := muster(t, upgraded, "why", "web").Out
		if !strings.Contains(out, "its registration waits") || !strings.Contains(out, "do not support yet: "+last.Name) {
			return fmt.Errorf("it prints %s", out)
		}
		return nil
	})
	expectPorts(t, old, "web.service.consul.", 1)
	expectPorts(t, upgraded, "web.service.second.port.consul.")

	restart(last, next)
	expectPorts(t, upgraded, "web.service.second.port.consul.", 91, 92)
	expectPorts(t, old, "web.service.second.port.consul.")
	entries, _, err := old.Client.Health().Service("web", "", false, nil)
	if err != nil || len(entries) != 2 || entries[0].Service.Port != 1 || entries[1].Service.Port != 1 {
		t.Errorf("an old client agent returns %+v, %v; want the default port of both instances", entries, err)
	}

	last.Stop(t, syscall.SIGTERM)
	refusing := launchBinary(t, released, last.Config)
	if code := refusing.Wait(t); code == 0 || !strings.Contains(refusing.Output(), "needs a newer Muster") {
		t.Errorf("after a rollback, the server exits with %d:\n%s", code, refusing.Output())
	}
}

// awaitKnownVersion waits until the observers list the protocol version that a restarted server
// announces. Until gossip has spread that version, the leader assumes the server's previous one.
func awaitKnownVersion(t *testing.T, server *proctest.Agent, observers []*proctest.Agent) {
	t.Helper()
	eventually(t, settleLimit, "the agents know the server's protocol version", func(ctx context.Context) error {
		var self struct{ Member api.AgentMember }
		if err := server.Get(ctx, "/v1/agent/self", &self); err != nil {
			return err
		}
		want := self.Member.Tags[membership.VersionTag]
		if want == "" {
			return fmt.Errorf("%s announces no version: %+v", server.Name, self.Member)
		}
		for _, observer := range observers {
			var members []api.AgentMember
			if err := observer.Get(ctx, "/v1/agent/members", &members); err != nil {
				return err
			}
			current := func(m api.AgentMember) bool { return m.Name == server.Name && m.Tags[membership.VersionTag] == want }
			if !slices.ContainsFunc(members, current) {
				return fmt.Errorf("%s lists %+v, want %s with version %s", observer.Name, members, server.Name, want)
			}
		}
		return nil
	})
}

package e2e

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/miekg/dns"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// moveDuringUpgrade moves client agents to new addresses while some servers run the last release.
func moveDuringUpgrade(t *testing.T, released string) {
	c := newCluster(t, 3, 2, "")
	next := c.Binary
	c.Binary = released
	wildcard, old := c.Clients[0], c.Clients[1]
	wildcard.Flags, old.Flags = []string{"-bind=0.0.0.0", "-advertise=127.0.0.21"}, []string{"-bind=127.0.0.22", "-advertise=127.0.0.22"}
	c.Start(t)
	for _, a := range c.Clients {
		if err := a.Client.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: a.Name, Port: 80}); err != nil {
			t.Fatal(err)
		}
	}

	// Only an upgraded agent can leave a former address that still leads to it. All servers are old.
	wildcard.Stop(t, syscall.SIGKILL)
	wildcard.Binary, wildcard.Flags = next, []string{"-bind=0.0.0.0", "-advertise=127.0.0.31"}
	wildcard.Start(t)
	awaitNewAddress(t, c, wildcard, "127.0.0.31", func(string) {})

	// An upgraded leader with old followers keeps the new address of an old client agent.
	leader := c.Followers(c.Leader(t))[0]
	leader.Stop(t, syscall.SIGTERM)
	leader.Binary = next
	leader.Start(t)
	c.AwaitHealthy(t)
	eventually(t, settleLimit, "the upgraded server leads", func(ctx context.Context) error {
		var self struct{ Config struct{ NodeID string } }
		if err := leader.Get(ctx, "/v1/agent/self", &self); err != nil || leader.IsLeader(ctx) {
			return err
		}
		_, err := leader.Client.Operator().RaftLeaderTransfer(self.Config.NodeID, nil)
		return fmt.Errorf("it does not lead yet, and the transfer returned %v", err)
	})
	old.Stop(t, syscall.SIGKILL)
	old.Flags = []string{"-bind=127.0.0.32", "-advertise=127.0.0.32"}
	old.Start(t)
	hadNewAddress := false
	awaitNewAddress(t, c, old, "127.0.0.32", func(address string) {
		if hadNewAddress && address != "127.0.0.32" {
			t.Errorf("DNS has returned %s after the new address", address)
		}
		hadNewAddress = hadNewAddress || address == "127.0.0.32"
	})
}

// awaitNewAddress waits until DNS and the member lists of all servers have an agent's new address. It
// passes each address that the first server's DNS returns meanwhile to observe.
func awaitNewAddress(t *testing.T, c *proctest.Cluster, moved *proctest.Agent, address string, observe func(address string)) {
	t.Helper()
	eventually(t, c.Timeout, "the servers know the new address", func(ctx context.Context) error {
		reply, err := lookupDNS(ctx, c.Servers[0], moved.Name+".service.consul.", dns.TypeA)
		if err != nil || len(reply.Answer) != 1 {
			return fmt.Errorf("DNS returns %v, %v", reply, err)
		}
		got := reply.Answer[0].(*dns.A).A.String()
		if observe(got); got != address {
			return fmt.Errorf("DNS returns %s", got)
		}
		for _, s := range c.Servers {
			members, err := s.Client.Agent().Members(false)
			if !slices.ContainsFunc(members, func(m *api.AgentMember) bool { return m.Addr == address && m.Status == 1 }) {
				return fmt.Errorf("%s does not list the address as alive: %v", s.Name, err)
			}
		}
		return nil
	})
}

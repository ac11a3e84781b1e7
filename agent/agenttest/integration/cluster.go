package integration

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

// Without returns a copy of agents that omits the given ones.
func Without(agents []*agenttest.Agent, but ...*agenttest.Agent) []*agenttest.Agent {
	return slices.DeleteFunc(slices.Clone(agents), func(a *agenttest.Agent) bool { return slices.Contains(but, a) })
}

// WriteKey writes a key through an agent.
func WriteKey(t *testing.T, a *agenttest.Agent, key, value string) error {
	return a.WriteKey(t.Context(), key, value)
}

// ReadKey reads a key through an agent.
func ReadKey(t *testing.T, a *agenttest.Agent, key, query string) (string, error) {
	return a.ReadKey(t.Context(), key, query)
}

// AwaitSameState waits until all running servers have the same state.
func AwaitSameState(t *testing.T, c *agenttest.Cluster) {
	t.Helper()
	c.Eventually("all servers have one state", func() error {
		index, hash, name := uint64(0), "", ""
		for _, s := range c.Servers {
			if !s.Running() {
				continue
			}
			i, h := s.State()
			if name != "" && (i != index || h != hash) {
				return fmt.Errorf("%s is at %d with %s, %s at %d with %s", name, index, hash, s.Name, i, h)
			}
			index, hash, name = i, h, s.Name
		}
		return nil
	})
}

// ExpectJoinRefused checks that a cannot join b, which belongs to another cluster.
func ExpectJoinRefused(t *testing.T, a, b *agenttest.Agent) {
	t.Helper()
	status, text, err := a.Do(t.Context(), http.MethodPut, "/v1/agent/join/"+b.GossipAddr(), nil)
	if err != nil || status != http.StatusInternalServerError {
		t.Errorf("%s joined %s: %d %s %v", a.Name, b.Name, status, text, err)
	}
	for _, part := range []string{b.Name, b.GossipAddr(), "clusters cannot be merged", "empty data directory"} {
		if !strings.Contains(text, part) {
			t.Errorf("the answer to a join of %s does not say %q: %s", b.Name, part, text)
		}
	}
}

// ExpectOnlyServer checks that no other server was ever added to a's Raft configuration.
func ExpectOnlyServer(t *testing.T, a *agenttest.Agent, log *agenttest.Buffer) {
	t.Helper()
	var got struct{ Servers []struct{ ID string } }
	if err := a.GetJSON(t.Context(), "/v1/operator/raft/configuration", &got); err != nil {
		t.Error(err)
	}
	if len(got.Servers) != 1 || got.Servers[0].ID != a.NodeID() {
		t.Errorf("the servers of %s are %+v", a.Name, got.Servers)
	}
	if strings.Contains(log.String(), "adding a new server as") {
		t.Errorf("%s added a server:\n%s", a.Name, log.String())
	}
}

package cluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/internal/testenv"
)

// Two servers that have just bootstrapped separate clusters must not merge. A join must fail at
// once in either direction, and both servers must log the reason.
func TestFreshServersThatJoinStayApart(t *testing.T) {
	agenttest.Virtual(t, testFreshServersThatJoinStayApart)
}

func testFreshServersThatJoinStayApart(t *testing.T) {
	logs := [2]*agenttest.Buffer{{}, {}}
	var servers [2]*agenttest.Agent
	for i := range servers {
		servers[i] = agenttest.Start(t, agenttest.Name(fmt.Sprintf("lone%d", i)), agenttest.OnDisk(t.TempDir()),
			agenttest.HCL(`bootstrap_expect = 0 bootstrap = true`), agenttest.Log(logs[i]))
	}
	var both sync.WaitGroup
	for i := range servers {
		both.Go(func() { integration.ExpectJoinRefused(t, servers[i], servers[1-i]) })
	}
	both.Wait()
	for i := range servers {
		integration.ExpectJoinRefused(t, servers[i], servers[1-i])
		integration.ExpectOnlyServer(t, servers[i], logs[i])
		if !strings.Contains(logs[i].String(), "clusters cannot be merged") {
			t.Errorf("the log of %s does not say why they stay apart:\n%s", servers[i].Name, logs[i].String())
		}
		if err := integration.WriteKey(t, servers[i], "whose", servers[i].Name); err != nil {
			t.Error(err)
		}
	}
	for _, a := range servers {
		if got, err := integration.ReadKey(t, a, "whose", ""); err != nil || got != a.Name {
			t.Errorf("%s reads %q: %v", a.Name, got, err)
		}
	}
}

// A server that was removed from Raft while it was down still belongs to the cluster, and must be
// added again. It does not know its cluster ID when it starts, because its log has no snapshot.
func TestRemovedServerIsAddedAgain(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, testRemovedServerIsAddedAgain)
}

func testRemovedServerIsAddedAgain(t *testing.T) {
	c := agenttest.StartCluster(t, 3, 0, agenttest.HCL(`autopilot { cleanup_dead_servers = false server_stabilization_time = "300ms" }`))
	away := c.Followers()[0]
	if err := away.Stop(); err != nil {
		t.Fatal(err)
	}
	c.Eventually("it is removed", func() error {
		status, text, err := c.Leader().Do(t.Context(), http.MethodDelete, "/v1/operator/raft/peer?id="+away.NodeID(), nil)
		if err == nil && status != http.StatusOK && !strings.Contains(text, "was not found") {
			err = errors.New(text)
		}
		return err
	})
	away.Rerun()
	votes(c, c.Leader(), t, "s1", "s2", "s3")
	integration.AwaitSameState(t, c)
}

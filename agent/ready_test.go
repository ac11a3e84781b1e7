package agent_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestReadinessFollowsQuorum(t *testing.T) { agenttest.Virtual(t, testReadinessFollowsQuorum) }

func testReadinessFollowsQuorum(t *testing.T) {
	c := agenttest.StartCluster(t, 2, 1)
	follower, remaining := c.Followers()[0], []*agenttest.Agent{c.Leader(), c.Clients[0]}
	expect := func(want int) {
		t.Helper()
		for _, a := range remaining {
			agenttest.Eventually(t, a.Name, func() error {
				if status, body, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/ready", nil); status != want {
					return fmt.Errorf("got %d %s, %v; want %d", status, body, err, want)
				}
				return nil
			})
		}
	}
	expect(http.StatusOK)
	if err := follower.Stop(); err != nil {
		t.Fatal(err)
	}
	expect(http.StatusServiceUnavailable)
	follower.Rerun()
	expect(http.StatusOK)
}

package cluster_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/internal/testenv"
)

// voterIDs returns the IDs of the voters, as an agent reports them.
func voterIDs(t *testing.T, a *agenttest.Agent) (ids map[string]bool, err error) {
	var configuration struct {
		Servers []struct {
			ID    string
			Voter bool
		}
	}
	err = a.GetJSON(t.Context(), "/v1/operator/raft/configuration", &configuration)
	ids = map[string]bool{}
	for _, s := range configuration.Servers {
		if s.Voter {
			ids[s.ID] = true
		}
	}
	return ids, err
}

func awaitReadiness(t *testing.T, a *agenttest.Agent) {
	t.Helper()
	agenttest.Eventually(t, a.Name+" is ready", func() error {
		if status, body, err := a.Do(t.Context(), http.MethodGet, "/v1/agent/ready", nil); status != http.StatusOK {
			return fmt.Errorf("got %d %s, %v", status, body, err)
		}
		return nil
	})
}

func stopAll(t *testing.T, agents ...*agenttest.Agent) {
	t.Helper()
	for _, a := range agents {
		if err := a.Stop(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSlowRollingRestartKeepsQuorum(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		for _, s := range c.Servers {
			stopAll(t, s)
			time.Sleep(time.Minute) // a reboot
			leader := c.Leader()
			leader.Put(t, "/v1/kv/key", s.Name)
			if voters, err := voterIDs(t, leader); len(voters) != 3 {
				t.Fatalf("while %s is down, the voters are %v, %v", s.Name, voters, err)
			}
			s.Rerun()
			awaitReadiness(t, s)
		}
	})
}

func TestReplacementIsReadyWhenItVotes(t *testing.T) {
	testenv.Long(t)
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		leader, dead := c.Leader(), c.Followers()[0]
		stopAll(t, dead)
		replacement := c.AddServer("s4")
		awaitReadiness(t, replacement)
		time.Sleep(100 * time.Millisecond) // a few round trips, far less than the interval of the cleanup
		if voters, err := voterIDs(t, leader); len(voters) != 3 || !voters[replacement.NodeID()] || voters[dead.NodeID()] {
			t.Errorf("%s is ready in place of %s, but the voters are %v, %v", replacement.NodeID(), dead.NodeID(), voters, err)
		}
	})
}

func TestForceLeaveRemovesAVoter(t *testing.T) {
	for _, query := range []string{"", "?prune"} {
		t.Run(query, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, 3, 0)
				leader, followers := c.Leader(), c.Followers()
				stopAll(t, followers[0])
				time.Sleep(15 * time.Second) // it stays down, and keeps its vote
				followers[1].Put(t, "/v1/agent/force-leave/"+followers[0].Name+query, "")
				c.Eventually("it is removed", func() error {
					if voters, err := voterIDs(t, leader); len(voters) != 2 {
						return fmt.Errorf("the voters are %v, %v", voters, err)
					}
					return nil
				})
			})
		})
	}
}

// Both followers leave at the same time. Each still votes while it waits for its removal, so the
// leader can remove both, and continue alone.
func TestTwoOfThreeServersLeaveAtOnce(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		leader := c.Leader()
		var leaving sync.WaitGroup
		for _, s := range c.Followers() {
			leaving.Go(func() {
				if status, body, err := s.Do(t.Context(), "PUT", "/v1/agent/leave", nil); err != nil || status != 200 {
					t.Errorf("the leave of %s returned %d, %q, %v", s.Name, status, body, err)
				}
			})
		}
		leaving.Wait()
		if voters, err := voterIDs(t, leader); len(voters) != 1 {
			t.Errorf("the voters are %v, %v", voters, err)
		}
		leader.Put(t, "/v1/kv/after", "1")
	})
}

// All three servers stop, and only two restart. They must serve writes although gossip knows
// nothing about the third server.
func TestQuorumWorksWithoutTheThirdServer(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c := agenttest.StartCluster(t, 3, 0)
		stopAll(t, c.Servers...)
		c.Servers[0].Rerun()
		c.Servers[1].Rerun()
		for _, s := range c.Servers[:2] {
			awaitReadiness(t, s)
			s.Put(t, "/v1/session/create", `{"NodeChecks": []}`)
		}
	})
}

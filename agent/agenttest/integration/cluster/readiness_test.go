package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/integration"
	"github.com/muster-sd/muster/agent/consensus"
)

// A lagging server must report that it is not ready, instead of reporting that there is no leader.
// A client agent that gets this error must use another server.
func TestServerThatLagsSaysThatItIsNotReady(t *testing.T) {
	agenttest.Virtual(t, testServerThatLagsSaysThatItIsNotReady)
}

func testServerThatLagsSaysThatItIsNotReady(t *testing.T) {
	machines := map[string]*disk{}
	c := agenttest.StartCluster(t, 3, 1, agenttest.HCL(`performance { rpc_hold_timeout = "2s" }`), agenttest.Each(func(name string) []agenttest.Option {
		machine := &disk{}
		machines[name] = machine
		return []agenttest.Option{agenttest.Faults(consensus.Faults{Apply: func([]*raft.Log) { _ = machine.call() }})}
	}))
	behind, client := c.Followers()[0], c.Clients[0]
	machines[behind.Name].hang()
	defer machines[behind.Name].mend()
	c.Eventually("a write is taken", func() error { return integration.WriteKey(t, c.Leader(), "key", "1") })
	for _, query := range []string{"", "?consistent"} {
		c.Eventually("the server that lags says so", func() error {
			status, body, err := behind.Do(t.Context(), http.MethodGet, "/v1/kv/key"+query, nil)
			if err == nil && (status != http.StatusInternalServerError || !strings.HasPrefix(body, "Not ready to serve consistent reads: this server has not caught up")) {
				err = fmt.Errorf("it answers a read with %q: %d %s", query, status, body)
			}
			return err
		})
	}
	for range 10 {
		c.Eventually("the client agent reads what was written", func() error {
			got, err := integration.ReadKey(t, client, "key", "")
			if err == nil && got != "1" {
				t.Errorf("it reads %q", got)
			}
			return err
		})
	}
	machines[behind.Name].mend()
	c.Eventually("it answers", func() error {
		_, err := integration.ReadKey(t, behind, "key", "")
		return err
	})
}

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

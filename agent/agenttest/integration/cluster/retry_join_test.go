package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

// Two agents have both moved to new addresses, so they can find each other only through retry_join.
// They must use it again, although their first join succeeded long ago.
func TestAgentWithoutServersReturnsToRetryJoin(t *testing.T) {
	for role, servers := range map[string]int{"client agent": 1, "server": 2} {
		t.Run(role, func(t *testing.T) {
			agenttest.Virtual(t, func(t *testing.T) {
				c := agenttest.StartCluster(t, servers, 3-servers, agenttest.HCL(`retry_interval = "30s" retry_max = 1 leave_on_terminate = false`))
				server, seeker, seed := c.Agents()[0], c.Agents()[1], c.Agents()[2]
				stop := func(a *agenttest.Agent) {
					if err := a.Stop(); err != nil {
						t.Fatal(err)
					}
				}
				stop(server)
				stop(seeker)
				seeker.Move()
				seeker.JoinVia(seed)
				seeker.Rerun()
				time.Sleep(time.Minute)
				stop(seed)
				time.Sleep(2 * time.Minute) // the outage outlasts all gossip to failed members

				agenttest.Swap(server, seed)
				server.Rerun()
				began := time.Now()
				c.Eventually("the agent has a leader", func() error {
					var leader string
					if err := seeker.GetJSON(t.Context(), "/v1/status/leader", &leader); err != nil || leader == "" {
						return fmt.Errorf("no leader: %w", err)
					}
					return nil
				})
				if took := time.Since(began); took > 30*time.Second {
					t.Errorf("it took %s", took)
				}
			})
		})
	}
}

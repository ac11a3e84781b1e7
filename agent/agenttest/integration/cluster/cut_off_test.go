package cluster_test

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
)

func TestFollowerThatIsCutOffFromTheLeaderUsesAnotherServer(t *testing.T) {
	agenttest.Virtual(t, func(t *testing.T) {
		c, _ := startWithDisks(t, 0)
		leader, cutOff, other := c.Leader(), c.Followers()[0], c.Followers()[1]
		registerWithTTL(t, c, cutOff, "web")
		registerWithTTL(t, c, other, "db")
		c.Net.Part([]string{leader.Name}, []string{cutOff.Name})
		cutOff.Put(t, "/v1/agent/check/fail/service:web", "")
		other.Put(t, "/v1/agent/check/fail/service:db", "")
		awaitInstances(t, c, 6*time.Second, "db", 0)
		awaitInstances(t, c, 15*time.Second, "web", 0)
		cutOff.Put(t, "/v1/kv/key", "")
	})
}

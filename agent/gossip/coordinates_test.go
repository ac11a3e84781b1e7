package gossip

import (
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
)

// Probes alone give members network coordinates that reflect the latency between them.
func TestCoordinates(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		network := networkOf(t)
		network.Change(func(c *memnet.Conditions) { c.Delay, c.Jitter = 15*time.Millisecond, 15*time.Millisecond })
		nodes := cluster(t, 3, 1, func(cfg *Config) {
			cfg.Timing.ProbeInterval, cfg.Timing.ProbeTimeout = 100*time.Millisecond, 90*time.Millisecond
		})
		nodes[0].wait(maxWait, "the members know how far they are", func() bool {
			for _, n := range nodes {
				at := n.Coordinates()
				for _, other := range nodes {
					c := at[other.self.name]
					if c == nil || n != other && at[n.self.name].DistanceTo(c) < 20*time.Millisecond {
						return false
					}
				}
			}
			return true
		})
	})
}

package rpc

import (
	"math/rand/v2"
	"time"
)

// clusterSize returns the number of agents, from which limits and timeouts are derived. Nil means zero.
type clusterSize func() int

func (s clusterSize) agents() int {
	if s == nil {
		return 0
	}
	return s()
}

func (s clusterSize) maxHandshakes() int { return MaxHandshakes + s.agents()/agentsPerHandshake }
func (s clusterSize) maxCalls() int      { return max(MaxCalls, callsPerAgent*s.agents()) }

// timeoutFactor lengthens the timeouts after which a client gives up a connection. A server with
// thousands of clients can be slow for seconds, and would stay slow if they all reconnected.
func (s clusterSize) timeoutFactor() int { return min(1+s.agents()/agentsPerTimeout, maxTimeoutFactor) }

// redialPause returns the pause after a failed dial, given the previous pause. In a large cluster it
// is longer and random, so that the total rate of dials does not grow with the number of agents.
func (s clusterSize) redialPause(previous time.Duration) time.Duration {
	limit := min(time.Duration(s.agents())*redialPerAgent, maxRedialPause)
	if limit <= RedialMax {
		return min(max(2*previous, RedialMin), RedialMax)
	}
	pause := min(max(3*previous, limit/4), limit)
	return pause - rand.N(pause/2)
}

package rpc

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"time"

	"golang.org/x/time/rate"
)

// clusterSize is the number of agents, from which limits and timeouts are derived.
type clusterSize int

func (c *Client) clusterSize() clusterSize {
	if c.cfg.Members == nil {
		return 0
	}
	return clusterSize(c.cfg.Members.Live())
}

func (m *Mux) clusterSize() clusterSize { return clusterSize(m.cfg.Members.Size()) }

func (s clusterSize) maxHandshakes() int { return MaxHandshakes + int(s)/agentsPerHandshake }

func (s *Server) maxCalls() int { return max(MaxCalls, callsPerAgent*s.cfg.Members.Size()) }

// TimeoutFactor returns the factor by which this client lengthens its timeouts. A server with
// thousands of clients can be slow for seconds, and would stay slow if they all retried.
func (c *Client) TimeoutFactor() int {
	return min(1+int(c.clusterSize())/agentsPerTimeout, maxTimeoutFactor)
}

// redialPause returns the pause after a failed dial, given the previous pause. In a large cluster it
// is longer and random, so that the total rate of dials does not grow with the number of agents.
func (s clusterSize) redialPause(previous time.Duration) time.Duration {
	limit := min(time.Duration(s)*redialPerAgent, maxRedialPause)
	if limit <= RedialMax {
		return min(max(2*previous, RedialMin), RedialMax)
	}
	pause := min(max(3*previous, limit/4), limit)
	return pause - rand.N(pause/2)
}

func (s clusterSize) large() bool { return s > largeCluster }

func newConnectLimiter() *rate.Limiter {
	cpus := runtime.GOMAXPROCS(0)
	return rate.NewLimiter(rate.Limit(connectRate*cpus), connectBurst*cpus)
}

// paced reports whether the limit on the rate of new connections applies to an address. It applies
// in a large cluster, to all agents other than servers.
func (m *Mux) paced(from netip.Addr) bool {
	return m.clusterSize().large() && !m.cfg.Members.HasServerAt(from)
}

// yieldFor returns the function that a connection calls before each piece of work. It waits for the
// pacer while the cluster is large, unless the connection is another server's.
func (m *Mux) yieldFor(from netip.Addr) func() {
	server := m.cfg.Members.HasServerAt(from)
	return func() {
		if !server && m.clusterSize().large() {
			m.pacer.wait()
		}
	}
}

// shareBackoff is called when a server has refused a connection as busy. In a large cluster, it
// makes the client wait before it dials any server, because the servers are usually busy at the
// same time. In one of eight cases it does nothing, so that the agent finds another server if only
// this one is busy. The caller must hold c.mu.
func (c *Client) shareBackoff(l *link) {
	if !c.clusterSize().large() || !errors.Is(l.failed, &HandshakeError{Status: StatusBusy}) {
		return
	}
	l.failed = (throttled{l.failed})
	if rand.N(8) > 0 {
		c.busy, c.busyUntil = l.failed, l.until
	}
}

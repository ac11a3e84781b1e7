package zookeeper

import (
	"sync"
	"sync/atomic"
	"time"
)

// counters holds the server's statistics since it started.
type counters struct {
	connections, received, notifications, dropped atomic.Int64

	mu      sync.Mutex
	latency latency
}

// latency summarizes the time from reading requests to sending their replies.
type latency struct {
	requests int64
	// minimum, maximum and total summarize the latencies of all requests, in milliseconds.
	minimum, maximum, total float64
}

// finished records requests that were read and answered together.
func (c *counters) finished(requests int, took time.Duration) {
	if requests == 0 {
		return
	}
	ms := float64(took) / float64(time.Millisecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.latency
	if l.requests == 0 || ms < l.minimum {
		l.minimum = ms
	}
	l.maximum = max(l.maximum, ms)
	l.total += ms * float64(requests)
	l.requests += int64(requests)
}

func (c *counters) currentLatency() latency {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latency
}

func (l latency) mean() float64 { return l.total / float64(max(l.requests, 1)) }

func (h *hub) watchCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.watches.total
}

// Metrics returns the server's gauges and counters by name.
func (s *Server) Metrics() map[string]float64 {
	c := &s.counters
	tree, _ := s.hub.current()
	status, _ := tree.Status(nil)
	return map[string]float64{
		"muster.zookeeper.znodes":              float64(status.Nodes),
		"muster.zookeeper.sessions":            float64(status.Sessions),
		"muster.zookeeper.dropped_connections": float64(c.dropped.Load()),
		"muster.zookeeper.watches":             float64(s.hub.watchCount()),
		"muster.zookeeper.watch_events":        float64(c.notifications.Load()),
	}
}

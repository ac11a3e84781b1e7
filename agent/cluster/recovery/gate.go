package recovery

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/internal/loop"
)

// Gate keeps a new leader from serving requests while a recovery may have replaced its cluster. The
// recovered cluster would never get the writes that such a leader acknowledged.
//
// A Gate only delays. The [Monitor] that has it in its field Gate decides whether the server stops.
// The two are separate because Raft can elect this server before the Monitor exists.
type Gate struct {
	monitor  *Monitor      // set before searched is closed
	searched chan struct{} // closed once the server has looked for a recovery after its start
	decided  chan struct{} // is sent a value by wake

	mu sync.Mutex
	// until holds the time until which a recovered cluster may delay this server, by cluster ID.
	// Entries are never renewed, so each recovery delays a process at most once.
	until    map[string]time.Time
	replaced bool // the server is about to stop
}

// NewGate returns a Gate that stays closed at least until its Monitor runs.
func NewGate() *Gate {
	return &Gate{searched: make(chan struct{}), decided: make(chan struct{}, 1), until: map[string]time.Time{}}
}

// Await blocks until this server may begin to serve as the leader, or until ctx is done. It waits
// for the search that follows a restart. If the server has met a recovered cluster that may have
// replaced its own, Await then waits up to decisionLimit for the Monitor's decision. Once the
// Monitor has decided to stop the server, only ctx ends the wait.
func (g *Gate) Await(ctx context.Context) {
	select {
	case <-g.searched:
	case <-ctx.Done():
		return
	}
	for {
		var expired <-chan time.Time
		switch left, replaced := g.delay(g.monitor.suspects()); {
		case replaced:
		case left <= 0:
			return
		default:
			expired = time.After(left)
		}
		select {
		case <-g.decided:
		case <-expired:
		case <-ctx.Done():
			return
		}
	}
}

// delay returns how much longer the clusters of suspects may delay this server, and whether the
// server is about to stop.
func (g *Gate) delay(suspects []gossip.ForeignServer) (left time.Duration, replaced bool) {
	var first []gossip.ForeignServer // those that have not delayed this server before
	g.mu.Lock()
	for _, r := range suspects {
		if _, known := g.until[r.Cluster]; !known {
			g.until[r.Cluster], first = time.Now().Add(decisionLimit), append(first, r)
		}
		left = max(left, time.Until(g.until[r.Cluster]))
	}
	replaced = g.replaced
	g.mu.Unlock()
	for _, r := range first {
		g.monitor.Logger.Info("checking whether a recovery has replaced this cluster, before serving as its leader", "member", r.Name, "limit", decisionLimit)
	}
	return left, replaced
}

// release ends the search that follows the start of m's server.
func (g *Gate) release(m *Monitor) {
	g.monitor = m
	close(g.searched)
}

// dismiss records that the recovered cluster with the given ID has not replaced this one.
func (g *Gate) dismiss(cluster string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.until[cluster] = time.Time{}
}

// wake makes a waiting leader check its suspects again. A suspect can cease to be one without a
// call of dismiss, if the server has meanwhile learned that its cluster had no outage.
func (g *Gate) wake() { loop.Wake(g.decided) }

// shut records that a recovery has replaced this server's cluster.
func (g *Gate) shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.replaced = true
}

// search gives the gossip pool of a restarted server time to meet a recovered cluster, and then
// releases the Gate.
func (m *Monitor) search(ctx context.Context) {
	if m.mayHaveMissedRecovery() {
		select {
		case <-m.Searched:
		case <-time.After(restartSearchTime):
		case <-ctx.Done():
			return
		}
	}
	m.Gate.release(m)
}

// mayHaveMissedRecovery reports whether a recovery can have replaced this server's cluster before
// this process started. That is impossible if the server has never had a leader, has just recovered
// the cluster itself, or had a leader less than searchTime ago.
func (m *Monitor) mayHaveMissedRecovery() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	certainlyLed := m.lastLeaderWall.Add(-leaderRecordSlack)
	return !m.lastLeaderWall.IsZero() && m.recovered.IsZero() && m.Clock.Now().Sub(certainlyLed) >= searchTime
}

// suspects returns the servers of the recovered clusters that may have replaced this one, as far as
// this server can tell without asking another.
func (m *Monitor) suspects() []gossip.ForeignServer {
	all := slices.Concat(m.outages())
	return slices.DeleteFunc(m.Pool.ForeignServers(), func(r gossip.ForeignServer) bool { return !r.Successor || !all.mayContain(r.Recovered) })
}

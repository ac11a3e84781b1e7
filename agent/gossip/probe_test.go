package gossip

import (
	"fmt"
	"testing"
	"time"
)

// slow makes memberlist's probes so rare that they do not detect a failure during the test.
func slow(cfg *Config) {
	cfg.Timing.ProbeInterval = time.Minute
	cfg.Timing.ProbeTimeout = 400 * time.Millisecond
	cfg.Timing.RefusalGrace, cfg.Timing.RefusalGap = time.Second, 300*time.Millisecond
}

// probeAll makes each node react as if its connection to the member with the ID had broken.
func probeAll(nodes []*node, id string) {
	for _, n := range nodes {
		n.Probe(id)
	}
}

func TestKilledProcessIsSeenByAll(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 6, 3, slow)
	nodes[5].kill()
	begun := time.Now()
	nodes[0].Probe(nodeID(5)) // one server kept the connection
	for _, n := range nodes[:5] {
		n.waitAll(maxWait, Failed, nodes[5])
	}
	took := time.Since(begun)
	t.Logf("all saw it after %s", took)
	if took < time.Second {
		t.Errorf("it failed after %s, though it had a second to come back", took)
	}
	again := open(t, 5, slow, func(cfg *Config) { cfg.Bind = nodes[5].Addr() })
	again.join(nodes[1])
	for _, n := range nodes[:5] {
		n.wait(maxWait, "n5 is back", func() bool { return n.status("n5") == Alive })
	}
}

func TestLastServerDecidesAlone(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, 2, slow)
	nodes[1].kill() // the other server
	nodes[0].Probe(nodeID(1))
	nodes[0].waitAll(maxWait, Failed, nodes[1])
	nodes[2].waitAll(maxWait, Failed, nodes[1])
}

func TestOneOfTwoServersIsNotEnough(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 4, 2, slow)
	client := nodes[3]
	incarnation := func() uint64 {
		nodes[0].table.mu.Lock()
		defer nodes[0].table.mu.Unlock()
		return nodes[0].table.records["n3"].meta.incarnation
	}()
	// Send one crash report from a server, and one from a client agent. Only the server's report
	// counts, which is not enough to mark the member as failed.
	for _, from := range []string{"n0", "n2"} {
		nodes[1].table.mu.Lock()
		m := message{kind: kindReport, time: nodes[1].table.clock.tick() + 5, name: "n3", incarnation: incarnation, from: from}
		nodes[1].table.mu.Unlock()
		nodes[1].receive(m)
		nodes[1].receive(m)
	}
	if got := nodes[1].status(client.name); got != Alive {
		t.Errorf("it is %s", got)
	}
}

func TestProbeOfLiveMembersDoesNothing(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 5, 3, slow)
		probeAll(nodes[:3], nodeID(4))
		nodes[0].never(1500*time.Millisecond, "a live member fails", func() bool { return nodes[0].status("n4") != Alive })
		nodes[0].Probe("nobody")
	})
}

// A member behind a firewall that resets TCP connections stays alive, because it still answers UDP
// pings.
func TestResetConnectionsAreNotDeath(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 5, 3, slow)
		_ = nodes[4].transport.tcp.Close()
		probeAll(nodes[:3], nodeID(4))
		for _, n := range nodes[:4] {
			n.never(1500*time.Millisecond/4, "it fails", func() bool { return n.status("n4") != Alive })
			if n.log.has("a member failed") {
				t.Fatalf("for %s it failed for a while", n.name)
			}
		}
	})
}

func TestQuickRestartNeverFails(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		const grace = 6 * time.Second // far longer than a member needs to start
		gracious := func(cfg *Config) { cfg.Timing.RefusalGrace = grace }
		nodes := cluster(t, 5, 3, slow, gracious)
		at := nodes[4].Addr()
		nodes[4].kill()
		probeAll(nodes[:3], nodeID(4))
		killed := time.NewTimer(grace + time.Second)
		timer := time.NewTimer(grace / 6)
		<-timer.C
		again := open(t, 4, slow, gracious, func(cfg *Config) { cfg.Bind = at })
		again.join(nodes[0])
		<-killed.C
		for _, n := range nodes[:4] {
			n.never(100*time.Millisecond, "it fails", func() bool { return n.status("n4") != Alive })
			if n.log.has("a member failed") {
				t.Fatalf("for %s it failed for a while", n.name)
			}
		}
	})
}

// A false crash report is cleared by the member's refutation, and also by its response to a ping.
func TestOverlayIsCleared(t *testing.T) {
	t.Parallel()
	t.Run("by the member", func(t *testing.T) {
		t.Parallel()
		nodes := cluster(t, 5, 3, slow)
		report(nodes, "n4", true)
		for _, n := range nodes[:4] {
			n.waitAll(maxWait, Alive, nodes[4])
		}
	})
	t.Run("by an answer", func(t *testing.T) {
		t.Parallel()
		nodes := cluster(t, 5, 3)
		// Only the first member receives the false crash reports. The response to its next ping
		// must clear them.
		report(nodes, "n4", false)
		if got := nodes[0].status("n4"); got != Failed {
			t.Fatalf("two reports make it %s", got)
		}
		nodes[0].waitAll(maxWait, Alive, nodes[4])
	})
}

// If two servers report a member at once, the refutation of the first report can have the same
// Lamport time as the second report. The member must then refute again, with a later time.
func TestContradictionIsLaterThanAllReports(t *testing.T) {
	p := newTestPool()
	p.table.leaving = false
	self := p.table.records[p.self.name]
	said := func(from string, at uint64) {
		p.receive(message{kind: kindReport, time: at, name: p.self.name, incarnation: p.self.incarnation, from: from})
	}
	said("n0", 10)
	if self.aliveAt != 11 {
		t.Fatalf("a report of time 10 was contradicted at %d", self.aliveAt)
	}
	said("n1", 11)
	if self.aliveAt != 12 {
		t.Errorf("a report of time 11 was contradicted at %d", self.aliveAt)
	}
	said("n0", 10)
	said("n1", 11)
	if self.aliveAt != 12 {
		t.Errorf("reports that came twice were contradicted again, at %d", self.aliveAt)
	}
	p.tasks.stop()
	p.tasks.group.Wait()
}

// report applies crash reports from two servers to the first node. If tell is true, it also sends
// them to all members.
func report(nodes []*node, name string, tell bool) {
	p := nodes[0].Pool
	for _, from := range []string{"n0", "n1"} {
		p.table.mu.Lock()
		m := message{kind: kindReport, time: p.table.clock.tick(), name: name, incarnation: p.table.records[name].meta.incarnation, from: from}
		p.table.applyReport(m, time.Now())
		p.table.mu.Unlock()
		if tell {
			p.sendToAll(m)
		}
	}
}

func TestFirstProbeAsksOthers(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 4, 3, slow)
	nodes[3].kill()
	nodes[1].Probe(nodeID(3))
	nodes[2].wait(maxWait, "the other servers reported too", func() bool {
		nodes[2].table.mu.Lock()
		defer nodes[2].table.mu.Unlock()
		return len(nodes[2].table.records["n3"].reports) >= 2
	})
	if got := fmt.Sprint(nodes[0].status("n3")); got != "failed" {
		nodes[0].waitAll(maxWait, Failed, nodes[3])
	}
}

// If two servers crash together, the third does not wait for their reports.
func TestLastOfThreeServersDecidesAlone(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 5, 3, slow)
	nodes[1].kill()
	nodes[2].kill()
	nodes[0].Probe(nodeID(1))
	nodes[0].Probe(nodeID(2))
	for _, n := range []*node{nodes[0], nodes[3], nodes[4]} {
		n.waitAll(maxWait, Failed, nodes[1], nodes[2])
	}
}

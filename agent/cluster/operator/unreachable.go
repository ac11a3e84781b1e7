package operator

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/cluster/leader"
)

// linkMonitor transfers leadership when this server is the leader, but most voters cannot reach it.
// Raft would keep such a leader, because Raft needs only the connections that the leader opens. For
// the same reason, the transfer still works.
type linkMonitor struct {
	report   func() *leader.Report // returns nil unless this server is the leader
	links    func(ctx context.Context, id string) (map[string]bool, error)
	handOver func(ctx context.Context, id string) error
	log      *slog.Logger

	rounds      int       // the number of consecutive polls that have found a successor
	pausedUntil time.Time // the end of the pause after an attempt to transfer
}

// WatchLinks transfers leadership whenever this server is the leader, and a quorum cannot reach it
// but can reach another voter. It runs until ctx is done.
func (s *Server) WatchLinks(ctx context.Context) error {
	m := &linkMonitor{report: s.Autopilot.Report, links: s.Inspector.Links, handOver: s.HandOver, log: s.Logger}
	return every(ctx, linkInterval, m.poll)
}

// poll looks for a successor, and transfers leadership if linkRounds consecutive polls found one.
func (m *linkMonitor) poll(ctx context.Context) {
	if time.Now().Before(m.pausedUntil) {
		return
	}
	to := m.successor(ctx)
	if to == nil {
		m.rounds = 0
		return
	}
	if m.rounds++; m.rounds < linkRounds {
		return
	}
	m.rounds, m.pausedUntil = 0, time.Now().Add(linkPause)
	if err := m.handOver(ctx, to.ID); err != nil {
		m.log.Warn("most voters cannot reach the leader, and the leadership transfer failed", "to", to.ID, "error", err)
		return
	}
	m.log.Warn("most voters cannot reach this server's gossip port or server port: transferred leadership", "to", to.ID)
}

// successor returns the most up-to-date voter that has working links to and from a quorum. It
// returns nil if there is no such voter, or unless a quorum has broken links to the leader. It calls
// other servers only if a quorum has reported to Autopilot that it is cut off.
func (m *linkMonitor) successor(ctx context.Context) (best *leader.ServerHealth) {
	report := m.report()
	if report == nil || !quorumHas(report, func(v *leader.ServerHealth) bool { return v.Stats.CutOff }) {
		return nil
	}
	links := m.survey(ctx, report)
	if !quorumHas(report, func(v *leader.ServerHealth) bool {
		works, known := links[v.ID][report.Leader]
		return known && !works
	}) {
		return nil
	}
	for _, to := range report.Servers {
		// A server without Raft state can neither vote nor lead.
		electable := to.Responded && !to.Stats.Full && to.Stats.Uninitialized == "" && quorumHas(report, func(v *leader.ServerHealth) bool {
			return v.Stats.Uninitialized == "" && links[v.ID][to.ID] && links[to.ID][v.ID]
		})
		if electable && (best == nil || to.Stats.LastIndex > best.Stats.LastIndex) {
			best = &to
		}
	}
	return best
}

// survey asks the other voters to test their links. In the result, links[a][b] says whether the link
// from voter a to voter b works. A voter that does not respond has no entries, so it counts neither
// for nor against a transfer.
func (m *linkMonitor) survey(ctx context.Context, report *leader.Report) (links map[string]map[string]bool) {
	var (
		mu    sync.Mutex
		calls sync.WaitGroup
	)
	links = map[string]map[string]bool{}
	for _, v := range report.Servers {
		if !v.Voter || v.ID == report.Leader {
			continue
		}
		calls.Go(func() {
			tested, _ := m.links(ctx, v.ID)
			mu.Lock()
			defer mu.Unlock()
			links[v.ID] = tested
		})
	}
	calls.Wait()
	return links
}

// quorumHas reports whether more than half of the voters satisfy the condition.
func quorumHas(report *leader.Report, condition func(*leader.ServerHealth) bool) bool {
	voters, satisfied := 0, 0
	for _, v := range report.Servers {
		if !v.Voter {
			continue
		}
		voters++
		if condition(&v) {
			satisfied++
		}
	}
	return satisfied > voters/2
}

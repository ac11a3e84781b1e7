package operator

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/cluster/leader"
	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/internal/loop"
)

// diskMonitor transfers leadership when this server is the leader and its disk is full: it cannot
// accept writes, and another server may have free space. On leaders and followers alike, it logs
// once when the disk fills up and once when space is available again.
type diskMonitor struct {
	full     func() error // returns the reason that writes are impossible, or nil
	leading  func() bool
	voters   func() []string // returns the IDs of the other voters
	stats    func(ctx context.Context, id string) (leader.ServerStats, error)
	handOver func(ctx context.Context, id string) error
	log      *slog.Logger

	wasFull     bool   // whether the disk was full at the previous poll
	lastMessage string // the last message logged
}

// WatchDisk transfers leadership whenever this server is the leader and its disk is full. It runs
// until ctx is done.
func (s *Server) WatchDisk(ctx context.Context) error {
	m := &diskMonitor{
		full: s.Replica.Node.Full, leading: s.Replica.Node.Leading, voters: s.otherVoters, stats: s.Inspector.Stats, handOver: s.HandOver, log: s.Logger,
	}
	return every(ctx, diskInterval, m.poll)
}

// otherVoters returns the IDs of all voters except this server.
func (s *Server) otherVoters() []string {
	return slices.DeleteFunc(consensus.Voters(s.Replica.Node.Peers()), func(id string) bool { return id == s.Replica.ID })
}

// every calls do immediately and then once per interval, until ctx is done.
func every(ctx context.Context, interval time.Duration, do func(context.Context)) error {
	for range loop.NowAndTicks(ctx, interval) {
		do(ctx)
	}
	return nil
}

// poll checks whether the disk is full. It acts only on the second consecutive full reading,
// because a reading includes the writes in progress, and so can briefly be too high.
func (m *diskMonitor) poll(ctx context.Context) {
	why := m.full()
	again := m.wasFull
	m.wasFull = why != nil
	switch {
	case why == nil && again:
		return // recovery also requires two consecutive readings
	case why == nil:
		if m.lastMessage != "" {
			m.log.Warn("this server's disk has free space again: accepting writes")
		}
		m.lastMessage = ""
		return
	case !again:
		return
	case !m.leading():
		if m.lastMessage == "" {
			m.warnOnce("this server's disk is full: it cannot be the leader until space is freed", "error", why)
		}
		return
	}
	to := m.bestSuccessor(ctx)
	if to == "" {
		m.warnOnce("the leader's disk is full and no other server has free space: writes will fail", "error", why)
		return
	}
	if err := m.handOver(ctx, to); err != nil {
		m.warnOnce("the leader's disk is full and the leadership transfer failed", "to", to, "error", err)
		return
	}
	m.warnOnce("this server's disk is full: transferred leadership", "to", to, "error", why)
}

// bestSuccessor returns the ID of the most up-to-date other voter that has free space and Raft
// state, or "" if there is none.
func (m *diskMonitor) bestSuccessor(ctx context.Context) (id string) {
	var furthest uint64
	for _, voter := range m.voters() {
		limited, cancel := context.WithTimeout(ctx, statsLimit)
		s, err := m.stats(limited, voter)
		cancel()
		if err == nil && !s.Full && s.Uninitialized == "" && s.LastIndex >= furthest {
			id, furthest = voter, s.LastIndex
		}
	}
	return id
}

// warnOnce logs a warning unless it repeats the previous message.
func (m *diskMonitor) warnOnce(what string, about ...any) {
	if m.lastMessage != what {
		m.lastMessage = what
		m.log.Warn(what, about...)
	}
}

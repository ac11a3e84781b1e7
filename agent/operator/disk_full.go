package operator

import (
	"context"
	"log/slog"
	"time"

	"github.com/muster-sd/muster/agent/leader"
)

// diskMonitor hands leadership over when this server leads and its disk is full: it takes
// no writes then, and another server may have room for them. It tells the log once of a disk
// that is full, and of one that has room again, whether this server leads or not.
type diskMonitor struct {
	full     func() error // why no more can be written, or nil
	leading  func() bool
	voters   func() []string // the IDs of the others
	stats    func(ctx context.Context, id string) (leader.ServerStats, error)
	handOver func(ctx context.Context, id string) error
	log      *slog.Logger

	before bool   // it was full at the last look
	said   string // what the log was told last
}

// WatchDisk hands leadership over whenever this server leads and its disk is full, until
// ctx ends.
func (s *Server) WatchDisk(ctx context.Context) error {
	m := &diskMonitor{
		full: s.Replica.Node.Full, leading: s.Replica.Node.Leading, voters: s.otherVoters, stats: s.Stats, handOver: s.HandOver, log: s.Logger,
	}
	return every(ctx, diskInterval, m.look)
}

// otherVoters are the IDs of the voters but for this server.
func (s *Server) otherVoters() (ids []string) {
	for _, p := range s.Replica.Node.Peers() {
		if p.Voter && p.ID != s.Replica.ID {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// every does something now, and again after each interval, until ctx ends.
func every(ctx context.Context, interval time.Duration, do func(context.Context)) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		do(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// look acts on the second full reading in a row: writes under way are counted, and can make
// one reading too high.
func (m *diskMonitor) look(ctx context.Context) {
	why := m.full()
	again := m.before
	m.before = why != nil
	switch {
	case why == nil && again:
		return // as above
	case why == nil:
		if m.said != "" {
			m.log.Warn("this server's disk has free space again: accepting writes")
		}
		m.said = ""
		return
	case !again:
		return
	case !m.leading():
		if m.said == "" {
			m.tell("this server's disk is full: it cannot be the leader until space is freed", "error", why)
		}
		return
	}
	to := m.other(ctx)
	if to == "" {
		m.tell("the leader's disk is full and no other server has free space: writes will fail", "error", why)
		return
	}
	if err := m.handOver(ctx, to); err != nil {
		m.tell("the leader's disk is full and the leadership transfer failed", "to", to, "error", err)
		return
	}
	m.tell("this server's disk is full: transferred leadership", "to", to, "error", why)
}

// other returns the server with room that is furthest, or nothing.
func (m *diskMonitor) other(ctx context.Context) (id string) {
	var furthest uint64
	for _, voter := range m.voters() {
		limited, cancel := context.WithTimeout(ctx, statsLimit)
		s, err := m.stats(limited, voter)
		cancel()
		if err == nil && !s.Full && s.Fresh == "" && s.LastIndex >= furthest {
			id, furthest = voter, s.LastIndex
		}
	}
	return id
}

// tell tells the log what is new.
func (m *diskMonitor) tell(what string, about ...any) {
	if m.said != what {
		m.said = what
		m.log.Warn(what, about...)
	}
}

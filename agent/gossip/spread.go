package gossip

import (
	"errors"
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
)

// broadcast is an encoded message in memberlist's gossip queue.
type broadcast struct {
	b []byte
}

var _ memberlist.UniqueBroadcast = broadcast{}

// Invalidates reports that no message replaces another.
func (broadcast) Invalidates(memberlist.Broadcast) bool { return false }

// Message returns the encoded message.
func (b broadcast) Message() []byte { return b.b }

// Finished does nothing.
func (broadcast) Finished() {}

// UniqueBroadcast tells memberlist's queue that this message never replaces another one.
func (broadcast) UniqueBroadcast() {}

// messenger sends messages to other members by gossip or in direct packets, and starts state
// exchanges. sendToAll, refute and heard lock the table's mutex, so their callers must not hold it.
type messenger struct {
	list   atomic.Pointer[memberlist.Memberlist] // nil while memberlist starts
	queue  *memberlist.TransmitLimitedQueue
	direct *rate.Limiter // rate-limits the direct recipients of sendToAll
	table  *table
	tasks  *tasks
	logger *slog.Logger
}

func newMessenger(retransmitMult int, table *table, tasks *tasks, logger *slog.Logger) *messenger {
	return &messenger{table: table, tasks: tasks, logger: logger, direct: rate.NewLimiter(directRate, directBurst), queue: &memberlist.TransmitLimitedQueue{
		NumNodes:       func() int { return max(int(table.size.Load()), 1) },
		RetransmitMult: retransmitMult,
	}}
}

// gossip queues a message for a few random members, which relay it in turn. It returns false if the
// message fits in no packet, because such a message would stay in the queue forever.
func (s *messenger) gossip(m message) bool {
	b := m.encode()
	if len(b) > maxGossiped {
		return false
	}
	s.queue.QueueBroadcast(broadcast{b})
	if s.queue.NumQueued() > maxQueue {
		s.queue.Prune(maxQueue)
	}
	return true
}

// sendToAll gossips a message, and also sends it directly to every member. In a large pool, or when
// many members fail together, only the servers get a gossiped message directly.
func (s *messenger) sendToAll(m message) {
	gossiped := s.gossip(m)
	s.table.mu.Lock()
	recipients := s.table.others()
	if gossiped && (len(recipients) > maxDirect || !s.direct.AllowN(time.Now(), len(recipients))) {
		recipients = s.table.servers.alive(s.table.self.name)
	}
	to := addresses(recipients)
	s.table.mu.Unlock()
	s.send(to, m)
}

func addresses(records []*record) []memberlist.Address {
	out := make([]memberlist.Address, 0, len(records))
	for _, r := range records {
		out = append(out, memberlist.Address{Addr: r.addrPort().String(), Name: r.name})
	}
	return out
}

// send sends a message directly to each address. It sends the message again after directGap, in
// case a packet is lost.
func (s *messenger) send(to []memberlist.Address, m message) {
	b := m.encode()
	s.sendOnce(to, b)
	s.tasks.run(func() {
		backoff.Sleep(s.tasks.ctx, directGap)
		s.sendOnce(to, b)
	})
}

func (s *messenger) sendOnce(to []memberlist.Address, b []byte) {
	list := s.list.Load()
	for _, a := range to {
		if list == nil || s.tasks.ctx.Err() != nil {
			return
		}
		if err := list.SendToAddress(a, b); err != nil {
			s.logger.Debug("cannot send a gossip packet", "to", a.Addr, "error", err)
		}
	}
}

// exchange performs a state exchange with the agent at the address, whatever its name.
func (s *messenger) exchange(at netip.AddrPort) error {
	list := s.list.Load()
	if list == nil {
		return errors.New("the gossip pool is not open yet")
	}
	_, err := list.Join([]string{at.String()})
	return err
}

// refute sends all members a refutation of a leave or crash report about this member, if one is
// needed; see [table.refute].
func (s *messenger) refute(about message) {
	s.table.mu.Lock()
	refutation, needed := s.table.refute(about)
	s.table.mu.Unlock()
	if needed {
		s.logger.Warn("refuted a report that this member failed or left", "leave", about.kind == kindLeave, "from", about.from, incident.Flapping.Attr())
		s.tasks.run(func() { s.sendToAll(refutation) })
	}
}

// heard records direct contact with another member. If that clears a crash report, it
// notifies all members.
func (s *messenger) heard(key incarnationKey) {
	s.table.mu.Lock()
	m, clears := s.table.heard(key, time.Now())
	s.table.mu.Unlock()
	if clears {
		s.sendToAll(m)
	}
}

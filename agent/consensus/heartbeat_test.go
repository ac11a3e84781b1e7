package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// trioWithAgents is like trio, for a cluster of the given size.
func trioWithAgents(t *testing.T, agents int) (m *members, leader *member) {
	m = &members{t: t, net: new(network), agents: agents}
	for _, id := range three {
		m.open("", id)
	}
	m.bootstrap(three)
	leader = m.leader()
	apply(t, leader.Node, 1)
	time.Sleep(BaseTimeout) // in simulated time, for heartbeats to all followers
	return m, leader
}

func TestLargeClusterToleratesLateHeartbeats(t *testing.T) {
	for _, c := range []struct {
		agents int
		stall  time.Duration
		stays  bool
	}{{1000, 2 * BaseTimeout, false}, {10_000, 4 * BaseTimeout, true}, {50_000, 7 * BaseTimeout, false}} {
		synctest.Test(t, func(t *testing.T) {
			m, leader := trioWithAgents(t, c.agents)
			defer m.stop()
			term := leader.raft.CurrentTerm()
			for _, one := range m.all {
				m.net.isolate(one.cfg.ID)
			}
			time.Sleep(c.stall)
			if leader.Leading() {
				t.Errorf("%+v: the lease has not expired", c)
			}
			if state := leader.raft.State(); state == raft.Leader != c.stays {
				t.Errorf("%+v: the leader's state is %s", c, state)
			}
			follower := m.others(leader)[0].cfg.ID
			m.net.release(leader.cfg.ID, follower)
			m.net.release(follower, leader.cfg.ID)
			next := m.leader(leader, m.others(leader)[0])
			apply(t, next.Node, 1)
			if now := next.raft.CurrentTerm(); now == term != c.stays {
				t.Errorf("%+v: the term went from %d to %d", c, term, now)
			}
		})
	}
}

func TestIsolatedLeaderServesNothingDuringGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, old := trioWithAgents(t, 10_000)
		defer m.stop()
		m.net.isolate(old.cfg.ID)
		read := begin(func() error { return old.Verify(t.Context()) })
		write := begin(func() error {
			_, err := old.Apply(t.Context(), number(2))
			return err
		})
		apply(t, m.leader(m.others(old)...).Node, 1)
		if old.Leading() {
			t.Error("two servers hold a lease")
		}
		if read, write := <-read, <-write; read.err == nil || write.err == nil {
			t.Errorf("read: %v; write: %v; want both to fail", read.err, write.err)
		}
	})
}

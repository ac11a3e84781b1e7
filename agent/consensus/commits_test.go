package consensus

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/testenv"
)

// called returns when the leader last sent a commit notice to the follower id.
func (m *members) called(leader *member, id string) time.Duration {
	c := leader.transport.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.followers[raft.ServerID(id)]; f != nil {
		return f.lastNotice
	}
	return never
}

// Followers apply committed entries as soon as the leader does, long before Raft's periodic request
// would tell them. That holds for commands, and also for entries that the state machine never sees,
// such as a leader's first entry.
func TestFollowersLearnAtOnce(t *testing.T) {
	t.Parallel()
	several(t, three, func(t *testing.T, m *members) {
		leader := m.leader()
		m.until("followers have the leader's first entries", 2*commitPause, func() bool {
			return m.applied(leader.raft.CommitIndex())
		})
		var late []time.Duration
		for i := range 40 {
			time.Sleep(time.Duration(i) * time.Millisecond)
			began := time.Now()
			apply(t, leader.Node, 1)
			index := leader.raft.CommitIndex()
			m.until("all have applied it", time.Second, func() bool { return m.applied(index) })
			late = append(late, time.Since(began))
		}
		if worst := slices.Max(late); worst > 2*commitPause {
			t.Errorf("it took followers up to %v to apply what was committed: %v", worst, late)
		}
	})
}

func TestAnnounceSkipsThePause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := gather(t, "", three...)
		defer m.stop()
		leader := m.leader()
		var began time.Time
		for i := range 21 {
			apply(t, leader.Node, 1)
			index := leader.raft.CommitIndex()
			leader.Announce(index)
			if err := m.others(leader)[0].WaitApplied(t.Context(), index); err != nil {
				t.Fatal(err)
			}
			if i == 0 { // the follower has caught up
				began = time.Now()
			}
		}
		if took := time.Since(began); took > 10*commitPause {
			t.Errorf("a follower took %v to apply 20 consecutive writes", took)
		}
	})
}

func (m *members) applied(index uint64) bool {
	return !slices.ContainsFunc(m.all, func(one *member) bool { return !one.hasApplied(index) })
}

// An idle leader sends no commit notices, and a follower gets no notice for entries that it lacks.
// A partitioned follower learns the commit index when it reconnects.
func TestOnlyNewsAreTold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := gather(t, "", three...)
		defer m.stop()
		leader := m.leader()
		apply(t, leader.Node, 3)
		index := leader.raft.CommitIndex()
		m.until("followers know", 2*commitPause, func() bool { return m.applied(index) })
		one, cut := m.others(leader)[0].cfg.ID, m.others(leader)[1].cfg.ID
		before := []time.Duration{m.called(leader, one), m.called(leader, cut)}
		time.Sleep(5 * time.Second)
		if after := []time.Duration{m.called(leader, one), m.called(leader, cut)}; !slices.Equal(before, after) {
			t.Errorf("an idle leader called last at %v, and before that at %v", after, before)
		}
		m.net.Isolate(cut)
		apply(t, leader.Node, 5)
		time.Sleep(3 * commitPause)
		if m.called(leader, one) == before[0] || m.called(leader, cut) != before[1] {
			t.Errorf("last called: %v a follower, and %v one that is cut off; before that at %v", m.called(leader, one), m.called(leader, cut), before)
		}
		m.net.Heal()
		m.until("the follower is back", 20*time.Second, func() bool { return m.applied(leader.raft.CommitIndex()) })
	})
}

// If a client writes sequentially, one commit notice covers several writes.
func TestNewsAreTogether(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := gather(t, "", three...)
		defer m.stop()
		leader := m.leader()
		m.delay(100 * time.Microsecond)
		c := leader.transport.commits
		asked := map[time.Duration]bool{}
		began := time.Now()
		for time.Since(began) < time.Second {
			apply(t, leader.Node, 1)
			c.mu.Lock()
			for _, f := range c.followers {
				asked[f.lastNotice] = true
			}
			c.mu.Unlock()
		}
		most := 2 * int(time.Since(began)/commitPause+1)
		if n := len(asked); n > most || n < 10 {
			t.Errorf("in %v the followers were called at %d moments, want 10 to %d", time.Since(began), n, most)
		}
	})
}

// A server that was down for a long time receives the missing entries as soon as it returns.
func TestServerThatIsBackCatchesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := gather(t, t.TempDir(), three...)
		defer m.stop()
		leader := m.leader()
		apply(t, leader.Node, 1)
		gone := m.others(leader)[0]
		if err := gone.Stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		apply(t, leader.Node, 3)
		m.start(gone)
		took := m.until("it has all", 20*time.Second, func() bool { return gone.hasApplied(leader.raft.CommitIndex()) })
		if took > 10*redialInterval {
			t.Errorf("a server that is back gets what it lacks after %v", took)
		}
	})
}

package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
)

// Verify counts only responses to heartbeats that were sent after it began. In this test, the
// responses to earlier heartbeats arrive late, after another server has become leader and accepted
// a write. The old leader has a longer timeout, so it has not noticed that yet. Verify must not
// depend on timing.
func TestVerifyIgnoresEarlierAnswers(t *testing.T) {
	for range 5 {
		synctest.Test(t, func(t *testing.T) {
			m := &members{t: t, net: memnet.New(1, 0)}
			defer m.stop()
			m.open("", "a")
			m.open("", "b")
			m.multiplier = 3
			old := m.open("", "c")
			m.bootstrap(three)
			rest := m.others(old)
			if first := m.leader(); first != old {
				if err := first.TransferLeadership(t.Context(), old.cfg.ID); err != nil {
					t.Fatal(err)
				}
			}
			m.leader(old)
			apply(t, old.Node, 1)
			m.agree(1, m.all...)

			for _, one := range rest { // the followers get the heartbeats, but their responses are delayed
				m.net.Cut(one.cfg.ID, old.cfg.ID)
			}
			time.Sleep(BaseTimeout / 2)
			for _, one := range rest {
				m.net.Cut(old.cfg.ID, one.cfg.ID)
			}
			next := leads(rest)
			for began := time.Now(); len(next) == 0 && time.Since(began) < 5*BaseTimeout; next = leads(rest) {
				time.Sleep(time.Millisecond)
			}
			if len(next) == 0 || !old.isLeader() {
				t.Fatalf("%d others lead, and the old leader thinks that it does: %v", len(next), old.isLeader())
			}
			apply(t, next[0].Node, 1)

			reading := begin(func() error { return old.Verify(t.Context()) })
			synctest.Wait()
			for _, one := range rest {
				m.net.Mend(one.cfg.ID, old.cfg.ID)
			}
			if o := <-reading; o.err == nil {
				t.Error("the old leader confirmed a read that misses what was written")
			}
		})
	}
}

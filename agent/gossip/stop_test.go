package gossip

import (
	"testing"
	"time"
)

// All client agents announce a stop at once, and the servers must mark them as failed together. The
// exceptions are one agent that restarts, and one that keeps responding.
func TestMembersThatStopTogetherFailTogether(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		defaults := func(cfg *Config) { cfg.Timing = DefaultTiming() }
		nodes := cluster(t, 30, 3, defaults)
		at := nodes[4].Addr()
		for _, n := range nodes[3:] {
			go n.AnnounceStop()
		}
		time.Sleep(directGap)
		for _, n := range nodes[4:] {
			n.kill()
		}
		time.Sleep(3 * time.Second)
		open(t, 4, defaults, func(cfg *Config) { cfg.Bind = at }).join(nodes[0])
		if nodes[0].log.has("a member failed") {
			t.Error("a member has failed before it could restart")
		}
		time.Sleep(7 * time.Second)
		for i, n := range nodes {
			if status := nodes[0].status(n.name); (status == Alive) != (i <= 4) {
				t.Errorf("%s is %s after ten seconds", n.name, status)
			}
		}
		if !nodes[0].Listens("n4") || nodes[0].Listens("n5") {
			t.Error("only the member that has restarted must listen")
		}
	})
}

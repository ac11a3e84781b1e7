package leader

import (
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/consensus"
)

// A follower that rejects the leader's entries must count as stuck, although it reports no trouble
// and has applied its whole log.
func TestServerThatAcknowledgesNothingIsStuck(t *testing.T) {
	w := newWorld(t)
	w.self.ID, w.servers.progress = "leader", map[string]consensus.Progress{"stuck": {Match: 5}, "current": {Match: 6}}
	d := w.deps()
	stats := map[string]ServerStats{"leader": {LastIndex: 6}, "stuck": {LastIndex: 6}, "current": {LastIndex: 6}}
	if first := d.findStuck(stats); first["stuck"] != "" {
		t.Errorf("before it had a round's time: %q", first)
	}
	if got := d.findStuck(stats); !strings.Contains(got["stuck"], "no entry after 5") || got["current"] != "" || got["leader"] != "" {
		t.Errorf("got %q", got)
	}
}

func TestLeaderThatCommitsNothingIsStalled(t *testing.T) {
	w := newWorld(t)
	w.self.ID = "leader"
	d := w.deps()
	for _, round := range []struct {
		name         string
		commit, last uint64
		stalled      bool
	}{
		{"the first round", 4, 5, false},
		{"caught up", 5, 5, false},
		{"idle", 5, 5, false},
		{"entries have just arrived", 5, 9, false},
		{"slow progress", 6, 9, false},
		{"no progress", 6, 9, true},
		{"repaired", 9, 9, false},
	} {
		if got := d.progress["leader"].stalledAt(round.commit); got != round.stalled {
			t.Errorf("%s: stalled is %v", round.name, got)
		}
		d.findStuck(map[string]ServerStats{"leader": {Commit: round.commit, LastIndex: round.last}})
	}
}

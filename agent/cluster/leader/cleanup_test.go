package leader

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/muster-sd/muster/agent/gossip"
)

func TestCleanupLimits(t *testing.T) {
	// Each letter of a test case describes one server, starting with the leader: alive (a), failed
	// (f), failed in gossip but responding (r), or alive but not in the Raft configuration (o).
	for _, c := range []struct {
		name, servers string
		expectsNine   int // the number of the server with that bootstrap_expect
		want          []string
	}{
		{"a server that responds stays", "aaar", 0, nil},
		{"the leader stays", "faaa", 0, nil},
		{"only a minority is removed at once", "aaaaffff", 0, []string{"remove s5", "remove s6", "remove s7"}},
		{"bootstrap_expect of a running server", "aaaf", 2, nil},
		{"bootstrap_expect of a failed server", "aaaf", 4, []string{"remove s4"}},
		{"bootstrap_expect outside the configuration", "aaafo", 5, []string{"remove s4"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, raft, report := newWorld(t), &servers{voters: map[string]bool{}}, &Report{}
			w.members = nil
			for i, kind := range c.servers {
				m := serverMember(i+1, gossip.Alive)
				if kind == 'f' || kind == 'r' {
					m.Status = gossip.Failed
				}
				if i+1 == c.expectsNine {
					m.Tags["expect"] = "9"
				}
				w.members = append(w.members, m)
				if kind != 'o' {
					raft.voters[m.ID] = true
					report.Servers = append(report.Servers, ServerHealth{ID: m.ID, Voter: true, Leader: i == 0, Status: m.Status, Responded: kind != 'f'})
				}
			}
			w.servers = raft
			d, polled := w.deps(), false
			d.cleanUp(t.Context(), report, func() bool { polled = true; return false })
			if got := raft.took(); !slices.Equal(got, c.want) || polled != (c.want != nil) {
				t.Errorf("%s: got %v, want %v; polled the state hashes: %t", c.name, got, c.want, polled)
			}
		})
	}
}

package consensus_test

import (
	"testing"

	"github.com/muster-sd/muster/agent/consensus"
)

// A follower has the same positions as its leader. Another entry with the same index and term has
// another position.
func TestPositions(t *testing.T) {
	t.Parallel()
	c := &cluster{t: t, id: [16]byte{1}, dir: t.TempDir(), addresses: make(map[string]string)}
	all := c.form("a", "b")
	leader := c.put(1, all...).node
	c.reach(1, all...)
	p := leader.PositionAt(leader.Applied())
	for _, s := range all {
		if got := s.node.PositionAt(p.Index); got != p || p.Term == 0 || p.Appended <= 0 {
			t.Errorf("%s has the position %+v, and the leader %+v", s.id, got, p)
		}
		for other, want := range map[consensus.Position]bool{
			p:                       false,
			{}:                      false,
			{Index: p.Index}:        false,
			{Index: p.Index + 1000}: true,
			{Index: p.Index, Term: p.Term, Appended: p.Appended + 1}: true,
			{Index: p.Index, Term: p.Term + 1, Appended: p.Appended}: true,
		} {
			if got := s.node.Lacks(other); got != want {
				t.Errorf("%s lacks %+v: %t", s.id, other, got)
			}
		}
	}
}

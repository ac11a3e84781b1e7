package gossip

import (
	"testing"
	"time"
)

func TestFindOriginal(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 2, 1)
		s, original := nodes[0], nodes[1]
		if at := s.FindOriginal(original.Process()); at.IsValid() || original.ListedElsewhere() {
			t.Errorf("an agent is the clone of %v", at)
		}

		clone := open(t, 1)
		_, _ = clone.Join(t.Context(), []string{s.Addr().String()})
		if at := s.FindOriginal(clone.Process()); at != original.Addr() || !clone.ListedElsewhere() || clone.LeadsHere(at) || original.LeadsHere(at) {
			t.Errorf("the clone's original is at %v, want %v", at, original.Addr())
		}

		// The agent advertises another address, but still responds at the listed one.
		elsewhere := original.Process()
		elsewhere.Address = clone.Addr()
		if at := s.FindOriginal(elsewhere); !original.LeadsHere(at) {
			t.Errorf("the agent does not recognize itself at %v", at)
		}

		original.kill()
		if at := s.FindOriginal(clone.Process()); at.IsValid() {
			t.Errorf("the stopped original responds at %v", at)
		}
		clone.wait(5*time.Minute, "the clone has its place", func() bool {
			_, _ = clone.Join(t.Context(), []string{s.Addr().String()})
			return !clone.ListedElsewhere()
		})
	})
}

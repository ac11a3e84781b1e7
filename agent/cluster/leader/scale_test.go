package leader

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/gossip"
)

func TestManyMembersAreRegisteredConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commit = time.Millisecond
		w := newWorld(t)
		for i := range 3 * reconcileChunk {
			m := member("c1", gossip.RoleClient, gossip.Alive)
			m.Name, m.ID = fmt.Sprint("node-", i), fmt.Sprintf("%08x-1111-4000-8000-000000000000", i)
			w.members = append(w.members, m)
		}
		d := w.deps()
		w.propose = func(ctx context.Context, cmd any) error {
			time.Sleep(commit)
			return w.apply(ctx, cmd)
		}
		go func() { _ = Run(t.Context(), d) }()
		time.Sleep(2 * reconcileChunk * commit)
		if got := w.machine.View().Catalog.CountNodes(); got != len(w.members) {
			t.Errorf("%d of %d nodes are registered", got, len(w.members))
		}
	})
}

package gossip

import (
	"context"
	"testing"
	"time"
)

func TestPathThatPassesOnlySmallMessages(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t testing.TB) {
		nodes := cluster(t, 2, 1)
		m, _ := nodes[0].find(nodes[1].self.name)
		for _, want := range []PathFault{PathWorks, PathSmallOnly} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			if got := nodes[0].TestPath(ctx, &m); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			cancel()
			networkOf(t).Throttle(m.Addr.String(), 1000) // the large ping no longer arrives in time
		}
	})
}

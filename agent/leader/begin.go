package leader

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/state"
)

// beginRetry is between two tries to give a new cluster its ID.
const beginRetry = 100 * time.Millisecond

// Begin gives a cluster that has none an ID, over and over until that succeeds or ctx ends.
func Begin(ctx context.Context, d Deps, id state.ClusterID) error {
	retry := time.NewTicker(beginRetry)
	defer retry.Stop()
	logged := ""
	for d.View().Cluster() == (state.ClusterID{}) {
		err := d.Apply(ctx, &state.Begin{Cluster: id})
		if err == nil {
			return nil
		}
		// On a full disk it may be tried for hours: each reason is said once.
		if text := err.Error(); text != logged {
			d.Logger.Warn("cannot initialize the cluster, will retry", "error", err)
			logged = text
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-retry.C:
		}
	}
	return nil
}

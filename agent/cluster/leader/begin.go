package leader

import (
	"context"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/loop"
)

// beginRetry is the delay between two attempts to store a new cluster's ID.
const beginRetry = 100 * time.Millisecond

// Begin stores id as the cluster ID, unless the cluster already has one. It retries until it
// succeeds or ctx is canceled.
func Begin(ctx context.Context, d Deps, id state.ClusterID) error {
	logged := ""
	for range loop.NowAndTicks(ctx, beginRetry) {
		if d.Machine.View().Cluster() != (state.ClusterID{}) {
			return nil
		}
		err := d.Apply(ctx, &state.Begin{Cluster: id})
		if err == nil {
			return nil
		}
		// Log an error only when it changes, because with a full disk the retries can go on for
		// hours.
		if text := err.Error(); text != logged {
			d.Logger.Warn("cannot initialize the cluster, will retry", "error", err)
			logged = text
		}
	}
	return ctx.Err()
}

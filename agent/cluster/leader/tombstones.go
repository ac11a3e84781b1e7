package leader

import (
	"context"
	"time"

	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/kv"
)

// reapTombstones periodically removes the tombstones of keys that were deleted more than
// [kv.TombstoneTTL] ago.
func (d *Deps) reapTombstones(ctx context.Context) {
	for range loop.Ticks(ctx, ReapInterval) {
		index := d.Machine.View().KV.Reapable(d.Clock.Now().UnixMilli() - kv.TombstoneTTL)
		if index == 0 {
			continue
		}
		began := time.Now()
		err := d.Apply(ctx, &kv.Reap{Index: index})
		d.Metrics.Took("leader.reapTombstones", began)
		if err != nil && ctx.Err() == nil {
			d.Logger.Warn("cannot reap KV tombstones", "error", err)
		}
	}
}

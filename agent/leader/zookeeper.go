package leader

import (
	"context"
	"iter"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/kv/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// znodeReapInterval is how often the leader deletes empty containers and expired TTL nodes.
const znodeReapInterval = time.Second

// expireZooKeeperSessions ends the sessions that were not renewed within their timeout.
func (d *Deps) expireZooKeeperSessions(ctx context.Context) {
	if d.ZooKeeperSessions == nil {
		return
	}
	expire(ctx, d, d.ZooKeeperSessions, "ZooKeeper sessions",
		func(v *state.View, w *mvcc.Watch) iter.Seq2[znode.SessionRef, time.Duration] {
			return v.Znodes.SessionTTLs(w)
		},
		func(refs []znode.SessionRef) error { return d.Apply(ctx, &znode.Expire{Sessions: refs}) })
}

// reapZnodes deletes empty containers and expired TTL nodes. It sleeps while there are no
// candidates.
func (d *Deps) reapZnodes(ctx context.Context) {
	var w mvcc.Watch
	for ; ctx.Err() == nil; w.Reset() {
		if view := d.View(); !view.Znodes.HasReapCandidates(&w) {
			w.Add(view.Gone())
			w.Wait(ctx, nil)
			continue
		}
		select {
		case <-ctx.Done():
			continue
		case <-time.After(znodeReapInterval):
		}
		for reap := range d.View().Znodes.Reaps(d.Now().UnixMilli()) {
			if err := d.Apply(ctx, reap); err != nil {
				if ctx.Err() == nil {
					d.Logger.Warn("cannot delete empty container and expired TTL znodes, will retry", "error", err)
				}
				break
			}
		}
	}
}

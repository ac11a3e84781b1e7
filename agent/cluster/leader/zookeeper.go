package leader

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/kv/znode"
)

// znodeReapInterval is how often the leader deletes empty containers and expired TTL nodes.
const znodeReapInterval = time.Second

// expireZooKeeperSessions ends the sessions that were not renewed within their timeout.
func (d *Deps) expireZooKeeperSessions(ctx context.Context) {
	expire(ctx, d, d.ZooKeeperSessions, "ZooKeeper sessions",
		func(v *state.View, w *mvcc.Watch) iter.Seq2[znode.SessionRef, time.Duration] {
			return v.Znodes.SessionTTLs(w)
		},
		func(refs []znode.SessionRef) error { return d.Apply(ctx, &znode.Expire{Sessions: refs}) })
}

// reapZnodes deletes empty container znodes and expired TTL znodes. It sleeps while the tree has no
// znode that could qualify.
func (d *Deps) reapZnodes(ctx context.Context) {
	var w mvcc.Watch
	var searched time.Time
	var empty map[znode.NodeRef]bool // the containers that were empty at the last search
	for ; ctx.Err() == nil; w.Reset() {
		if view := d.Machine.View(); !view.Znodes.HasReapCandidates(&w) {
			w.Add(view.Gone())
			w.Wait(ctx, nil)
			continue
		}
		select {
		case <-ctx.Done():
			continue
		case <-time.After(znodeReapInterval):
		}
		tree, before, search := d.Machine.View().Znodes, empty, time.Since(searched) >= d.ContainerCheckInterval
		if search {
			searched, empty = time.Now(), map[znode.NodeRef]bool{}
		}
		for reap := range tree.Reaps(d.Clock.Now().UnixMilli()) {
			// Delete a container only if two consecutive searches found it empty. Watches on a
			// container must survive a restart of the client that owns its only child.
			reap.Nodes = slices.DeleteFunc(reap.Nodes, func(ref znode.NodeRef) bool {
				if d.ContainerCheckInterval == 0 || !tree.Node(ref.Path).Container {
					return false
				}
				if search {
					empty[ref] = true
				}
				return !search || !before[ref]
			})
			if len(reap.Nodes) == 0 {
				continue
			}
			if err := d.Apply(ctx, reap); err != nil {
				if ctx.Err() == nil {
					d.Logger.Warn("cannot delete empty container and expired TTL znodes, will retry", "error", err)
				}
				break
			}
		}
	}
}

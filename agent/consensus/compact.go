package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/loop"
)

// compactLog enforces the byte limits of the log until the node stops. Raft's own limits count only
// entries. compactLog checks the limits whenever the log has grown. It also checks them
// periodically, because on a full disk the log cannot grow, and so would never trigger a check.
func (n *Node) compactLog(grown <-chan struct{}) {
	timer := time.NewTimer(compactInterval)
	defer timer.Stop()
	snapshot := func() error { return n.TakeSnapshot(context.Background()) }
	wake, delay := grown, compactInterval
	for {
		select {
		case <-wake:
		case <-timer.C:
		case <-n.stopping:
			return
		}
		if err := n.stores.disk.Compact(n.applied.index.Load(), snapshot); err == nil {
			if delay != compactInterval {
				n.cfg.Logger.Info("compaction of the Raft log works again", incident.Compaction.Ends(""))
			}
			wake, delay = grown, compactInterval
		} else if !n.isStopping() {
			wake, delay = nil, backoff.Next(delay, maxCompactBackoff)
			n.cfg.Logger.Warn("cannot compact the Raft log", "error", err, "retry_in", delay, incident.Compaction.Begins(""))
		}
		timer.Reset(delay)
	}
}

// growthSignal makes compactLog check the log's size each time that another compactCheckBytes of
// entries have been applied.
type growthSignal struct {
	grown chan struct{}
	bytes int // used only by Raft's state machine goroutine
}

func (g *growthSignal) add(entries []*raft.Log) {
	for _, entry := range entries {
		g.bytes += len(entry.Data)
	}
	if g.bytes < compactCheckBytes {
		return
	}
	g.bytes = 0
	loop.Wake(g.grown)
}

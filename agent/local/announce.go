package local

import (
	"context"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
)

// announcer tells the cluster whether this node may return to discovery if it has failed. It may not while the catalog has
// the results of an earlier process, or lacks a failure or removal that happened while the agent was cut off.
type announcer struct {
	cfg   *Config
	table *table

	mu        sync.Mutex // also orders the announcements
	hasSynced bool       // the first full sync has ended
	isCutOff  bool       // [Config.Unsynced] was called last
	outageEnd time.Time  // when the servers were last known not to respond
}

// isUnsynced reports whether the node's return would wait for a sync.
func (a *announcer) isUnsynced() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.hasSynced || a.isCutOff
}

// afterFullSync calls [Config.Synced] after the first full sync that has sent all its writes. One service that stays above its
// rate limit must not keep the whole node out of discovery.
func (a *announcer) afterFullSync(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	isComplete := err == nil || (isThrottled(err) && time.Since(a.table.created) > FullSyncInterval)
	if isComplete && !a.hasSynced {
		a.hasSynced = true
		a.cfg.Synced()
		nudge(a.table.changed)
	}
}

// afterWrites calls [Config.Synced] once an agent that was cut off has caught up, with the same time limit. It never does
// during an outage, in which a flapping check would otherwise cause gossip at each change.
func (a *announcer) afterWrites(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !a.isCutOff:
	case isOutage(err):
		a.outageEnd = time.Now()
	case !a.table.isBehind(), time.Since(a.outageEnd) > FullSyncInterval:
		a.isCutOff = false
		a.cfg.Synced()
	}
}

// watch calls [Config.Unsynced] if a failure or removal stays unwritten and the agent may be cut off, until ctx is done.
// It runs beside the syncer, which a lost link blocks for seconds.
func (a *announcer) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.table.changed:
		}
		backoff.Sleep(ctx, writeGrace)
		for ctx.Err() == nil && !a.isUnsynced() && a.table.isBehind() {
			isolated := a.cfg.Isolated(ctx)
			if isolated {
				a.announceUnsynced()
				break
			}
			backoff.Sleep(ctx, isolationInterval)
		}
	}
}

func (a *announcer) announceUnsynced() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.table.isBehind() {
		a.isCutOff, a.outageEnd = true, time.Now()
		a.cfg.Unsynced()
		nudge(a.table.due) // the pending retry is not an urgent one
	}
}

package local

import (
	"context"
	"sync"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/loop"
)

// announcer tells the cluster whether this agent's catalog entries are up to date, by calling
// [Cluster.AnnounceSync] and [Cluster.AnnounceUnsynced]. If the node was marked as failed, the
// leader returns it to discovery only after AnnounceSync. Otherwise clients could be sent to instances
// that have failed in the meantime.
//
// The entries are outdated in two cases:
//
//   - The agent has restarted, and the catalog still has the check results of the previous process.
//   - An instance has failed or was removed while the agent could not reach the servers.
type announcer struct {
	cfg   *Config
	table *table
	// firstSync is closed when hasSynced is set.
	firstSync chan struct{}

	mu        sync.Mutex // guards the fields below, and serializes the callbacks
	hasSynced bool       // the first full sync has ended
	isCutOff  bool       // [Cluster.AnnounceUnsynced] was called, and AnnounceSync has not followed
	outageEnd time.Time  // the last time at which the servers seemed unreachable
}

// isUnsynced reports whether the agent currently announces its catalog entries as outdated. If the
// node has failed, it stays out of discovery for as long as that is true.
func (a *announcer) isUnsynced() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.hasSynced || a.isCutOff
}

// afterFullSync calls [Cluster.AnnounceSync] after the first full sync that has sent all its
// writes. err is the result of those writes.
//
// Once the agent has run for [FullSyncInterval], a sync that was only rate limited counts too.
// Otherwise one service that keeps exceeding its rate limit would keep the whole node out of
// discovery.
func (a *announcer) afterFullSync(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	isComplete := err == nil || (isThrottled(err) && time.Since(a.table.created) > FullSyncInterval)
	if isComplete && !a.hasSynced {
		a.hasSynced = true
		close(a.firstSync)
		a.cfg.Cluster.AnnounceSync()
		loop.Wake(a.table.changed)
	}
}

// afterWrites calls [Cluster.AnnounceSync] when an agent that was cut off from the servers has
// written the changes that it had missed. err is the result of the latest writes. If the servers
// respond but do not accept those changes, it calls AnnounceSync anyway after [FullSyncInterval].
//
// It never calls AnnounceSync while the servers are unavailable. A flapping check would otherwise cause a
// gossip message at each status change.
func (a *announcer) afterWrites(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !a.isCutOff:
	case isOutage(err):
		a.outageEnd = time.Now()
	case !a.table.isBehind(), time.Since(a.outageEnd) > FullSyncInterval:
		a.isCutOff = false
		a.cfg.Cluster.AnnounceSync()
	}
}

// watch calls [Cluster.AnnounceUnsynced] when two conditions hold: a change that takes an instance
// out of discovery has not been written to the catalog, and the agent seems to be cut off from the
// cluster. It returns when ctx is done.
//
// It needs its own goroutine, because the syncer blocks for seconds when the network is down.
func (a *announcer) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.table.changed:
		}
		backoff.Sleep(ctx, writeGrace)
		for ctx.Err() == nil && !a.isUnsynced() && a.table.isBehind() {
			if a.cfg.Pool.Isolated(ctx) {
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
		a.cfg.Cluster.AnnounceUnsynced()
		// Wake the goroutine that writes to the catalog. Its pending retry has the normal delay,
		// but retries must come sooner while the agent announces itself as unsynced.
		loop.Wake(a.table.due)
	}
}

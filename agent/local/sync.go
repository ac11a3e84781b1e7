package local

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// syncer performs anti-entropy. It periodically compares this node's catalog entries with the
// table, and writes local changes immediately.
type syncer struct {
	cfg       *Config
	table     *table
	store     *store
	review    func(nodeID string, remote []*health.Check, isPartial bool) // see [Registry.reviewStatuses]
	announcer announcer
	// These fields are accessed only by the goroutine that calls run.
	writer      *writer
	clusterID   string            // the cluster whose catalog was compared last
	reported    map[string]uint64 // findings of the last full sync; see findings
	unconfirmed bool              // a write had an unknown outcome, and no later one has succeeded
	record      syncRecord

	serverUp chan struct{} // requests a full sync soon
	moved    chan struct{} // requests one promptly: the agent is in a different cluster
	replaced chan struct{} // requests one soon: the catalog or the tokens were replaced
	stop     chan struct{} // unbuffered; received between two syncs

	callers   atomic.Int32 // number of clients whose change is in progress
	waitingMu sync.Mutex
	waiting   []chan struct{} // closed after the next write
	syncing   bool            // set while the loop runs, so that await has a write to wait for
}

func newSyncer(cfg *Config, t *table, store *store, review func(string, []*health.Check, bool)) *syncer {
	return &syncer{
		cfg:       cfg,
		table:     t,
		store:     store,
		review:    review,
		announcer: announcer{cfg: cfg, table: t},
		serverUp:  make(chan struct{}, 1),
		moved:     make(chan struct{}, 1),
		stop:      make(chan struct{}),
		replaced:  make(chan struct{}, 1),
	}
}

// run synchronizes the catalog until ctx is done or FinishSync stops it.
func (s *syncer) run(ctx context.Context, cat Catalog) {
	s.writer = &writer{table: s.table, catalog: cat, logger: s.cfg.Logger, blocked: s.cfg.Blocked, callers: &s.callers}
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	if s.cfg.Isolated != nil && s.cfg.Unsynced != nil {
		watching.Go(func() { s.announcer.watch(ctx) })
	}
	s.setSyncing(true)
	s.loop(ctx)
	s.setSyncing(false)
	release(s.takeWaiting())
}

func (s *syncer) setSyncing(on bool) {
	s.waitingMu.Lock()
	defer s.waitingMu.Unlock()
	s.syncing = on
}

// ServersUp signals that servers are reachable again, and schedules a full sync soon.
func (s *syncer) ServersUp() { nudge(s.serverUp) }

// Moved signals that this agent has joined a different cluster, or has learned its cluster for the
// first time. The new catalog has none of the local registrations, so they are written promptly.
func (s *syncer) Moved() { nudge(s.moved) }

// TokensChanged signals that the agent's tokens have changed, so previously rejected writes may now
// succeed.
func (s *syncer) TokensChanged() { nudge(s.replaced) }

// Replaced signals that the catalog was replaced by an older one from the same cluster, or by one
// from another cluster. Registrations made since that catalog was saved may be missing, so a full
// sync is scheduled soon.
func (s *syncer) Replaced() { nudge(s.replaced) }

// FinishSync ends anti-entropy once the current sync is complete. A canceled write could still take
// effect later. If the sync does not complete soon, FinishSync returns and has no effect.
func (s *syncer) FinishSync() {
	select {
	case s.stop <- struct{}{}:
	case <-time.After(finishTimeout):
	}
}

func nudge(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default: // a signal is already pending
	}
}

// await waits for the next catalog write to finish, for at most [SyncWait].
func (s *syncer) await(ctx context.Context) {
	s.waitingMu.Lock()
	if !s.syncing {
		s.waitingMu.Unlock()
		return
	}
	written := make(chan struct{})
	s.waiting = append(s.waiting, written)
	s.waitingMu.Unlock()
	nudge(s.table.due)
	limit := time.NewTimer(SyncWait)
	defer limit.Stop()
	select {
	case <-written:
	case <-limit.C:
	case <-ctx.Done():
	}
}

func (s *syncer) takeWaiting() []chan struct{} {
	s.waitingMu.Lock()
	defer s.waitingMu.Unlock()
	waiting := s.waiting
	s.waiting = nil
	return waiting
}

func release(waiting []chan struct{}) {
	for _, written := range waiting {
		close(written)
	}
}

// loop is this agent's only catalog writer, so its reads reflect all of the agent's writes.
func (s *syncer) loop(ctx context.Context) {
	next := newSchedule(s.cfg.Members)
	defer next.full.stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.stop:
			return
		case <-s.serverUp:
			next.serversUp(s.announcer.isUnsynced())
		case <-s.replaced:
			s.record = syncRecord{}
			next.fullSyncSoon(ReplacedInterval)
		case <-s.moved:
			s.resetSyncState() // the last full sync may have used the old catalog
			next.restart()
		case <-next.failedRetry:
			nudge(s.table.due)
		case <-next.deniedRetry:
			next.deniedRetry = nil
			s.table.markDeniedUnsynced()
			nudge(s.table.due)
		case <-next.full.C:
			s.sync(ctx, next, true)
		case <-s.table.due:
			// Run a full sync first if the catalog may have tags to preserve, or may differ from
			// the one that was last written to.
			s.sync(ctx, next, !next.hasFullSync || s.clusterChanged())
		}
	}
}

// sync runs a full sync or writes the pending changes, and schedules the syncs that its outcome requires.
func (s *syncer) sync(ctx context.Context, next *schedule, full bool) {
	var err error
	if full {
		next.beginFull()
		err = s.fullSync(ctx)
	} else {
		err = s.push(ctx)
		needsFullSync := s.writer.takeNeedsFullSync()
		if needsFullSync {
			next.fullSyncSoon(RetryInterval)
		}
	}
	s.announcer.afterWrites(err)
	if full && err == nil {
		next.completeFull()
	}
	if s.writer.retryByFullSync {
		s.writer.retryByFullSync = false
		next.full.within(RetryInterval + next.spread(RetryInterval))
	}
	next.retryDenied(s.writer.denials.take())
	if err != nil && ctx.Err() == nil {
		s.cfg.Logger.Error(logSyncFailed, "error", err)
		next.retry(err, s.announcer.isUnsynced())
	}
}

// isOutage reports whether a call has failed for lack of a server or leader.
func isOutage(err error) bool {
	switch mvcc.CodeOf(err) {
	case mvcc.NoLeader, mvcc.NotReady, mvcc.Timeout, mvcc.ShuttingDown, mvcc.Unreachable:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// fullSync compares all of this node's catalog entries with the registry and corrects the catalog.
func (s *syncer) fullSync(ctx context.Context) error {
	defer release(s.takeWaiting())
	// A read can overtake an unconfirmed write that is still in the leader's log, but a write cannot.
	if s.unconfirmed && !s.clusterChanged() {
		if err := s.push(ctx); s.unconfirmed {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	name, options := s.cfg.Node.Name, mvcc.ReadOptions{Token: s.cfg.Tokens.Agent()}
	detail, read, err := s.writer.catalog.NodeServices(limited, options, &catalog.NodeServices{Node: name})
	if denied(err) && s.adoptCluster() == nil {
		s.review("", nil, true)
		written := s.push(ctx) // the registrations may have valid tokens of their own
		s.announcer.afterFullSync(written)
		err = errors.Join(err, written)
	}
	if err != nil {
		return fmt.Errorf("cannot read the services of the node: %w", err)
	}
	checks, checksRead, err := s.writer.catalog.NodeChecks(limited, options, &health.NodeChecks{Node: name})
	if err != nil {
		return fmt.Errorf("cannot read the checks of the node: %w", err)
	}
	if err := s.adoptCluster(); err != nil {
		return err
	}
	nodeID := ""
	if detail != nil {
		nodeID = detail.Node.ID
	}
	s.review(nodeID, checks, checksRead.Filtered)
	c := comparison{table: s.table, keepForeign: s.cfg.KeepForeign, found: findings{before: s.reported, now: map[string]uint64{}}}
	c.compare(detail, checks, read)
	c.found.report(s.cfg.Logger)
	s.reported = c.found.now
	s.record.begin(detail, read)
	err = s.push(ctx)
	s.writer.takeNeedsFullSync() // another full sync would not resolve these rejections
	s.announcer.afterFullSync(err)
	return err
}

// push writes unsynced entries to the catalog, and releases the callers of await.
func (s *syncer) push(ctx context.Context) error {
	defer release(s.takeWaiting())
	err := s.writer.write(ctx)
	s.store.saveTags(s.table)
	code := mvcc.CodeOf(err)
	s.unconfirmed = code == mvcc.Timeout || (s.unconfirmed && (isOutage(err) || isThrottled(err)))
	if err != nil {
		return err
	}
	return s.recordSync(ctx)
}

// errClusterUnknown is returned while this agent's cluster is unknown, because the responding servers may
// belong to a different cluster.
var errClusterUnknown = errors.New("the cluster ID of the responding servers is not known yet")

// clusterChanged reports whether the servers may belong to a different cluster than at the last full
// sync.
func (s *syncer) clusterChanged() bool {
	return s.cfg.Cluster != nil && s.cfg.Cluster() != s.clusterID
}

// adoptCluster resets the sync state if this agent has moved to a different cluster, because that
// cluster's catalog has none of the local registrations.
func (s *syncer) adoptCluster() error {
	if !s.clusterChanged() {
		return nil
	}
	now := s.cfg.Cluster()
	if now == "" {
		return errClusterUnknown
	}
	s.resetSyncState()
	s.clusterID = now
	return nil
}

// resetSyncState resets the sync state for use with a different catalog.
func (s *syncer) resetSyncState() {
	s.reported = nil
	s.table.forgetSynced()
}

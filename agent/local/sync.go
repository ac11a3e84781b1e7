package local

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// syncer performs anti-entropy. It periodically compares this node's catalog entries with the
// table, and writes local changes immediately.
type syncer struct {
	cfg    *Config
	table  *table
	store  *store
	review func(nodeID string, remote []*health.Check, isPartial bool) // see [Registry.reviewStatuses]
	// These fields are accessed only by the goroutine that calls run.
	writer      *writer
	home        string            // the cluster whose catalog was compared last
	reported    map[string]uint64 // findings of the last full sync; see findings
	unconfirmed bool              // a write had an unknown outcome, and no later one has succeeded
	record      syncRecord
	announced   bool // [Config.Synced] was called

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
		cfg:      cfg,
		table:    t,
		store:    store,
		review:   review,
		serverUp: make(chan struct{}, 1),
		moved:    make(chan struct{}, 1),
		stop:     make(chan struct{}),
		replaced: make(chan struct{}, 1),
	}
}

// run synchronizes the catalog until ctx is done or FinishSync stops it.
func (s *syncer) run(ctx context.Context, cat Catalog) {
	s.writer = &writer{table: s.table, catalog: cat, logger: s.cfg.Logger, blocked: s.cfg.Blocked, callers: &s.callers}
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
	full := newAlarm()
	defer full.stop()
	compared := false // the catalog was read at least once
	retrying := false // full is set to retry after a failure
	starting := StartRetryInterval
	lately := time.Time{}             // when the last full sync began
	var repush, redo <-chan time.Time // for failed and for denied writes
	for {
		due := false
		select {
		case <-ctx.Done():
			return
		case <-s.stop:
			return
		case <-s.serverUp:
			full.within(s.spread(ServerUpStagger))
			continue
		case <-s.replaced:
			s.record = syncRecord{}
			full.within(max(s.spreadMove(), ReplacedInterval-time.Since(lately)))
			continue
		case <-s.moved:
			s.forget() // the last full sync may have used the old catalog
			compared, retrying, starting = false, false, StartRetryInterval
			full.in(s.spreadMove())
			continue
		case <-repush:
			nudge(s.table.due)
			continue
		case <-redo:
			redo = nil
			s.table.unsettleDenied()
			nudge(s.table.due)
			continue
		case <-full.C:
			due = true
		case <-s.table.due:
			// Run a full sync first if the catalog may have tags to preserve, or may differ from
			// the one that was last written to.
			due = !compared || s.elsewhere()
		}
		var err error
		if due {
			retrying, lately = false, time.Now()
			if err = s.fullSync(ctx); err == nil {
				compared, redo = true, nil
				full.in(FullSyncInterval + s.spread(FullSyncInterval))
			}
		} else if err = s.push(ctx); s.writer.takeDoubt() {
			full.within(max(s.spreadMove(), RetryInterval-time.Since(lately)))
		}
		if s.writer.resync {
			s.writer.resync = false
			full.within(RetryInterval + s.spread(RetryInterval))
		}
		if n := s.writer.denials.take(); n > 0 && redo == nil {
			redo = time.After(max(RetryInterval, time.Duration(n)*time.Duration(s.members())*deniedStagger) + s.spreadMove())
		}
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Error(logSyncFailed, "error", err)
			// The next full sync can be minutes away, which is too long for a status change.
			switch {
			case !compared:
			case s.members() > scaleFrom:
				repush = time.After(pushRetryLarge + rand.N(pushRetryLarge))
			case isOutage(err), isThrottled(err):
				repush = time.After(pushRetry + rand.N(pushRetry))
			}
			if !retrying {
				retrying = true
				pause := RetryInterval
				if !compared {
					pause = starting
					starting = longer(starting, err)
				}
				full.in(pause + s.spread(pause))
			}
			if errors.Is(err, errBetween) { // nothing announces the return of the same cluster
				full.within(pushRetry + s.spread(pushRetry))
			}
		}
	}
}

// alarm is a timer that records its deadline.
type alarm struct {
	*time.Timer
	at time.Time
}

// newAlarm returns an alarm that fires immediately.
func newAlarm() *alarm { return &alarm{time.NewTimer(0), time.Now()} }

func (a *alarm) stop() { a.Timer.Stop() }

// in resets the alarm to fire after wait.
func (a *alarm) in(wait time.Duration) {
	a.at = time.Now().Add(wait)
	a.Reset(wait)
}

// within resets the alarm to fire after wait, unless it is due earlier.
func (a *alarm) within(wait time.Duration) {
	if time.Now().Add(wait).Before(a.at) {
		a.in(wait)
	}
}

// longer returns the next retry delay for an agent that has not reached the catalog yet. The delay
// doubles, except while there is no leader, because an election completes soon.
func longer(pause time.Duration, err error) time.Duration {
	if mvcc.CodeOf(err) == mvcc.NoLeader {
		return StartRetryInterval
	}
	return backoff.Next(pause, RetryInterval)
}

// isOutage reports whether a call has failed for lack of a server or leader.
func isOutage(err error) bool {
	switch mvcc.CodeOf(err) {
	case mvcc.NoLeader, mvcc.NotReady, mvcc.Timeout, mvcc.ShuttingDown, mvcc.Unreachable:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded)
}

// spread returns a random duration below base, or below a multiple of base in a large cluster, so
// that the agents do not all contact the servers at once.
func (s *syncer) spread(base time.Duration) time.Duration {
	return rand.N(time.Duration(scale(s.members())) * base)
}

// spreadMove returns a random delay that is negligible for a few agents, but prevents thousands
// from contacting a new cluster's servers at once.
func (s *syncer) spreadMove() time.Duration {
	members := max(s.members(), 1)
	return rand.N(min(time.Duration(members)*MoveStagger, time.Duration(scale(members))*ServerUpStagger))
}

func (s *syncer) members() int {
	if s.cfg.Members == nil {
		return 0
	}
	return s.cfg.Members()
}

// scale returns the factor by which jitter is multiplied in a cluster of the given size.
func scale(members int) int {
	if members <= scaleFrom {
		return 1
	}
	return int(math.Ceil(math.Log2(float64(members)/scaleFrom))) + 1
}

// fullSync compares all of this node's catalog entries with the registry and corrects the catalog.
func (s *syncer) fullSync(ctx context.Context) error {
	defer release(s.takeWaiting())
	// A read can overtake an unconfirmed write that is still in the leader's log, but a write cannot.
	if s.unconfirmed && !s.elsewhere() {
		if err := s.push(ctx); s.unconfirmed {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	name, options := s.cfg.Node.Name, mvcc.ReadOptions{Token: s.cfg.Tokens.Agent()}
	detail, read, err := s.writer.catalog.NodeServices(limited, options, &catalog.NodeServices{Node: name})
	if denied(err) && s.settleIn() == nil {
		s.review("", nil, true)
		written := s.push(ctx) // the registrations may have valid tokens of their own
		s.announce(written)
		err = errors.Join(err, written)
	}
	if err != nil {
		return fmt.Errorf("cannot read the services of the node: %w", err)
	}
	checks, checksRead, err := s.writer.catalog.NodeChecks(limited, options, &health.NodeChecks{Node: name})
	if err != nil {
		return fmt.Errorf("cannot read the checks of the node: %w", err)
	}
	if err := s.settleIn(); err != nil {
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
	s.writer.takeDoubt() // another full sync would not resolve these rejections
	s.announce(err)
	return err
}

// announce calls [Config.Synced] after the first full sync that has sent all its writes. One service that stays above its
// rate limit must not keep the whole node out of discovery.
func (s *syncer) announce(err error) {
	isComplete := err == nil || isThrottled(err) && time.Since(s.table.created) > FullSyncInterval
	if isComplete && !s.announced && s.cfg.Synced != nil {
		s.announced = true
		s.cfg.Synced()
	}
}

// push writes unsynced entries to the catalog, and releases the callers of await.
func (s *syncer) push(ctx context.Context) error {
	defer release(s.takeWaiting())
	err := s.writer.write(ctx)
	s.store.keepTags(s.table)
	code := mvcc.CodeOf(err)
	s.unconfirmed = code == mvcc.Timeout || s.unconfirmed && (isOutage(err) || isThrottled(err))
	if err != nil {
		return err
	}
	return s.recordSync(ctx)
}

// errBetween is returned while this agent's cluster is unknown, because the responding servers may
// belong to a different cluster.
var errBetween = errors.New("the cluster ID of the responding servers is not known yet")

// elsewhere reports whether the servers may belong to a different cluster than at the last full
// sync.
func (s *syncer) elsewhere() bool {
	return s.cfg.Cluster != nil && s.cfg.Cluster() != s.home
}

// settleIn resets the sync state if this agent has moved to a different cluster, because that
// cluster's catalog has none of the local registrations.
func (s *syncer) settleIn() error {
	if !s.elsewhere() {
		return nil
	}
	now := s.cfg.Cluster()
	if now == "" {
		return errBetween
	}
	s.forget()
	s.home = now
	return nil
}

// forget resets the sync state for use with a different catalog.
func (s *syncer) forget() {
	s.reported = nil
	s.table.forgetSynced()
}

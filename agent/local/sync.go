package local

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/backoff"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// syncer keeps the catalog true (anti-entropy): it compares what the catalog has of this
// node with the table from time to time, and writes at once what changes here.
type syncer struct {
	cfg   *Config
	table *table
	// writer, home and reported are of the goroutine that runs alone.
	writer   *writer
	home     string            // the cluster whose catalog was compared last
	reported map[string]uint64 // findings of the last comparison, see findings

	serverUp chan struct{} // a comparison is due soon
	moved    chan struct{} // one is due at once: the catalog is another
	replaced chan struct{} // one is due soon: the catalog is not what it was
	stop     chan struct{} // unbuffered; received between two syncs

	waitingMu sync.Mutex
	waiting   []chan struct{} // closed after the next write
	syncing   bool            // it runs, so that there is something to wait for
}

func newSyncer(cfg *Config, t *table) *syncer {
	return &syncer{
		cfg:      cfg,
		table:    t,
		serverUp: make(chan struct{}, 1),
		moved:    make(chan struct{}, 1),
		stop:     make(chan struct{}),
		replaced: make(chan struct{}, 1),
	}
}

// run keeps a catalog true until ctx ends.
func (s *syncer) run(ctx context.Context, cat Catalog) {
	s.writer = &writer{table: s.table, catalog: cat, logger: s.cfg.Logger, blocked: s.cfg.Blocked}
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

// ServersUp says that servers can be reached again, so that a comparison with
// the catalog is worth while soon.
func (s *syncer) ServersUp() { nudge(s.serverUp) }

// Moved says that this agent belongs to another cluster than before, or knows for
// the first time which it is. The catalog of another knows nothing of what is
// registered here: it is written at once.
func (s *syncer) Moved() { nudge(s.moved) }

// TokensChanged says that the agent has other tokens, so that what was refused before may be
// accepted now.
func (s *syncer) TokensChanged() { nudge(s.replaced) }

// Replaced says that the catalog was replaced by an older one of the same cluster,
// or by another's: what was registered here since it was kept may be missing, so it
// is compared soon.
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
	default: // somebody did already
	}
}

// await waits until the catalog was written to, for [SyncWait] at most.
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

// loop is the only writer to the catalog, so that what it reads there is what it wrote.
func (s *syncer) loop(ctx context.Context) {
	full := newAlarm()
	defer full.stop()
	compared := false // the catalog was read at least once
	retrying := false // full is due soon because something failed
	starting := StartRetryInterval
	lately := time.Time{} // when the last comparison began
	var repush <-chan time.Time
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
			full.within(max(s.spreadMove(), ReplacedInterval-time.Since(lately)))
			continue
		case <-s.moved:
			s.forget() // a comparison may just have been that with the old catalog
			compared, retrying, starting = false, false, StartRetryInterval
			full.in(s.spreadMove())
			continue
		case <-repush:
			nudge(s.table.due)
			continue
		case <-full.C:
			due = true
		case <-s.table.due:
			// The catalog may have tags to keep, or be another than the one that was
			// written to.
			due = !compared || s.elsewhere()
		}
		var err error
		if due {
			retrying, lately = false, time.Now()
			if err = s.fullSync(ctx); err == nil {
				compared = true
				full.in(FullSyncInterval + s.spread(FullSyncInterval))
			}
		} else if err = s.push(ctx); s.writer.takeDoubt() {
			full.within(max(s.spreadMove(), RetryInterval-time.Since(lately)))
		}
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Error(logSyncFailed, "error", err)
			// The next full sync can be minutes away, which is too long for a status change.
			switch {
			case !compared || s.elsewhere():
			case s.members() > scaleFrom:
				repush = time.After(pushRetryLarge + rand.N(pushRetryLarge))
			case isOutage(err):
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
		}
	}
}

// alarm is a timer that knows when it is due.
type alarm struct {
	*time.Timer
	at time.Time
}

// newAlarm returns one that is due now.
func newAlarm() *alarm { return &alarm{time.NewTimer(0), time.Now()} }

func (a *alarm) stop() { a.Timer.Stop() }

// in sets the alarm anew.
func (a *alarm) in(wait time.Duration) {
	a.at = time.Now().Add(wait)
	a.Reset(wait)
}

// within sets the alarm anew unless it is due before.
func (a *alarm) within(wait time.Duration) {
	if time.Now().Add(wait).Before(a.at) {
		a.in(wait)
	}
}

// longer returns the pause after the next failure of an agent that has not reached the
// catalog yet. It doubles, except while there is no leader: one is elected soon.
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

// spread is a random time below base, or a multiple of it in a large cluster,
// so that its servers do not hear from all agents at once.
func (s *syncer) spread(base time.Duration) time.Duration {
	return rand.N(time.Duration(scale(s.members())) * base)
}

// spreadMove is a random time that a handful of agents take no notice of, and
// that keeps thousands from a new cluster's servers at once.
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

// scale is by how much the work of a cluster is spread further apart.
func scale(members int) int {
	if members <= scaleFrom {
		return 1
	}
	return int(math.Ceil(math.Log2(float64(members)/scaleFrom))) + 1
}

// fullSync compares all that the catalog has of this node with the registry and
// corrects the catalog.
func (s *syncer) fullSync(ctx context.Context) error {
	defer release(s.takeWaiting())
	limited, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	name, options := s.cfg.Node.Name, mvcc.ReadOptions{Token: s.cfg.Tokens.Agent()}
	detail, _, err := s.writer.catalog.NodeServices(limited, options, &catalog.NodeServices{Node: name})
	if denied(err) && s.settleIn() == nil {
		err = errors.Join(err, s.push(ctx)) // what is registered may have tokens that are valid
	}
	if err != nil {
		return fmt.Errorf("cannot read the services of the node: %w", err)
	}
	checks, _, err := s.writer.catalog.NodeChecks(limited, options, &health.NodeChecks{Node: name})
	if err != nil {
		return fmt.Errorf("cannot read the checks of the node: %w", err)
	}
	if err := s.settleIn(); err != nil {
		return err
	}
	c := comparison{table: s.table, keepForeign: s.cfg.KeepForeign, found: findings{before: s.reported, now: map[string]uint64{}}}
	c.compare(detail, checks)
	c.found.report(s.cfg.Logger)
	s.reported = c.found.now
	err = s.push(ctx)
	s.writer.takeDoubt() // what is refused now is not so for want of a comparison
	return err
}

// push writes what the catalog does not know, and releases the callers of await.
func (s *syncer) push(ctx context.Context) error {
	defer release(s.takeWaiting())
	return s.writer.write(ctx)
}

// errBetween is returned while this agent does not know its cluster: the servers that
// answered may be those of another.
var errBetween = errors.New("the cluster ID of the responding servers is not known yet")

// elsewhere reports whether the servers may be those of another cluster than the
// one whose catalog was compared last.
func (s *syncer) elsewhere() bool {
	return s.cfg.Cluster != nil && s.cfg.Cluster() != s.home
}

// settleIn starts over when this agent belongs to another cluster than before, since its
// catalog knows nothing of what is registered here.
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

// forget starts over with a catalog that is another than before.
func (s *syncer) forget() {
	s.reported = nil
	s.table.forgetSynced()
}

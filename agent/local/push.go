package local

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/mvcc"
)

// writer writes unsynced entries to the catalog. Only the syncer calls it.
type writer struct {
	table   *table
	catalog Catalog
	logger  *slog.Logger
	metrics Metrics
	// needsFullSync is set when the catalog rejects a check although its instance is marked as
	// synced. The catalog may have lost that instance.
	needsFullSync bool
	// retryByFullSync is set after a rejection that only a full sync retries, and whose cause can
	// go away at any time: the servers are out of space, or ACLs have denied a deregistration. The
	// syncer then schedules the next full sync early.
	retryByFullSync bool
	denials         denials
	throttle        throttle
	callers         *atomic.Int32 // number of clients whose change is in progress
	failuresDue     time.Time     // when [writer.writeFailures] next interrupts the current push
}

// write sends the pending changes to the catalog, in this order:
//
//   - The node and the node-level checks. Without those checks, the node's instances could look
//     healthy.
//   - The instances, each with its checks.
//   - The remaining checks.
//   - The removals. They come last, so that there is no gap when one instance replaces another.
//
// Checks that fail during a long push do not wait for their turn; see [writer.writeFailures].
//
// A rejected entry does not stop the other writes. Only an error that would affect all entries
// does.
func (w *writer) write(ctx context.Context) error {
	w.throttle = throttle{services: map[string]bool{}, repeated: w.throttle.last != nil}
	w.failuresDue = time.Now().Add(failuresInterval)
	// Take the list of check removals now, so that a check which is removed during this write waits
	// for the next one. Otherwise the end of maintenance mode could reach the catalog before
	// changes that were made during the maintenance.
	goneChecks := w.copyGone(w.table.goneChecks)
	for _, step := range []func(context.Context) error{
		w.writeNode, w.writeNodeChecks, w.refreshTags, w.writeServices, w.writeServiceChecks, w.removeServices,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := w.removeChecks(ctx, goneChecks); err != nil {
		return err
	}
	return w.throttle.last
}

// refused reports whether err means that the catalog has rejected one particular entry, so that
// writes of other entries may still succeed. An entry that ACLs have denied has its own retry
// timer. Any other rejected entry waits for the next full sync.
func refused(err error) bool {
	switch mvcc.CodeOf(err) {
	case mvcc.Invalid, mvcc.TooLarge, mvcc.Unknown, mvcc.Denied, mvcc.DiskFull, mvcc.Conflict, mvcc.NotUpgraded:
		return true
	}
	return false
}

func (w *writer) writeNode(ctx context.Context) error {
	t := w.table
	t.mu.Lock()
	node, isDone := t.node, t.nodeSync || t.nodeRejection != nil
	t.mu.Unlock()
	if isDone {
		return nil
	}
	err := w.register(ctx, t.options(t.tokens.Agent(), mvcc.Origin{}), &health.Register{Node: node})
	if denied(err) || mvcc.CodeOf(err) == mvcc.DiskFull {
		w.reportRejection(err, "node", registering, node.Name)
		t.mu.Lock()
		t.nodeRejection = err
		t.mu.Unlock()
		return nil
	}
	// Stop all writes, because the node could not be registered. If the servers have rejected this
	// node, its services would be attached to another node with the same name.
	if err != nil {
		return fmt.Errorf("cannot register node %q: %w", node.Name, err)
	}
	t.mu.Lock()
	t.nodeSync = t.node.Equal(&node)
	t.mu.Unlock()
	w.logger.Info(logSyncedNode, "node", node.Name)
	return nil
}

func (w *writer) writeServices(ctx context.Context) error {
	switch rejected, pending := w.table.criticalNodeCheck(); {
	case rejected != nil:
		return w.withholdAll(ctx, rejected)
	case pending:
		// A critical node-level check has not been written to the catalog yet, and the instances
		// would look healthy without it. Leave them to the next round of writes, which begins with
		// that check.
		return nil
	}
	w.table.releaseWithheld()
	// Collect the instances to write before vacateIDs frees the check IDs that move between
	// instances. An instance that is registered in between could otherwise be written with a check
	// ID that the catalog still has under another instance.
	due, ofNode := w.table.dueServices()
	if err := w.vacateIDs(ctx); err != nil {
		return err
	}
	if err := w.repeatNodeFailures(ctx, due, ofNode); err != nil {
		return err
	}
	return w.writeDue(ctx, due)
}

// repeatNodeFailures registers the node's failing checks again, in case the catalog has lost the
// node. It skips the checks that every instance in due includes; see [table.dueServices]. An
// instance cannot include a check with another token, because the servers would deny the write if
// the instance's token covers only its service.
//
// A rejection does not hold up the instances, because the catalog almost always has the checks.
func (w *writer) repeatNodeFailures(ctx context.Context, due []dueService, byToken map[string][]*health.Check) error {
	isIncluded := func(c *health.Check) bool {
		return !slices.ContainsFunc(due, func(d dueService) bool { return !slices.Contains(d.checks, c) })
	}
	for _, token := range slices.Sorted(maps.Keys(byToken)) {
		for batch := range slices.Chunk(slices.DeleteFunc(byToken[token], isIncluded), MaxChecksPerCall) {
			err := w.register(ctx, w.table.options(token, mvcc.Origin{}), w.table.registration(nil, batch))
			if err != nil && !refused(err) && !isThrottled(err) {
				return fmt.Errorf("cannot register check %q: %w", batch[0].ID, err)
			}
		}
	}
	return nil
}

// handleRegistration processes the outcome err of writing an instance and its checks to the
// catalog. It returns an error only for a failure that is not a rejection of this instance.
func (w *writer) handleRegistration(ctx context.Context, due dueService, err error) error {
	row, checks := due.row, due.checks
	// If a check causes the rejection, the instance is not registered either, because it would look
	// healthy without that check.
	if err != nil && !refused(err) {
		return fmt.Errorf("cannot register service %q: %w", row.ID, err)
	}
	if err != nil && w.table.isListedElsewhere(row) {
		if err := w.withdraw(ctx, row.ID, err); err != nil {
			return err
		}
	}
	w.table.recordServiceWrite(row, err)
	if err != nil {
		w.reportRejection(err, "service", registering, row.ID)
		return nil
	}
	w.logger.Info(logSyncedService, "service", row.ID)
	w.markChecksSynced(checks)
	return nil
}

func (w *writer) writeNodeChecks(ctx context.Context) error {
	return w.writeChecks(ctx, func(c *localCheck) bool { return c.row.ServiceID == "" })
}

func (w *writer) writeServiceChecks(ctx context.Context) error {
	return w.writeChecks(ctx, func(c *localCheck) bool { return c.row.ServiceID != "" })
}

// writeFailures writes the checks that have become critical, at most once per failuresInterval. The
// writer calls it between the writes of a series. Each write takes a round trip, so on a slow link
// a failed instance would otherwise stay in discovery for as long as the series takes.
//
// remaining holds the rest of the series. The catalog gets the checks of an unsynced instance only
// after that instance, so writeFailures moves the instances with a new failure to the front.
func (w *writer) writeFailures(ctx context.Context, remaining []instanceWrite) error {
	if time.Now().Before(w.failuresDue) {
		return nil
	}
	defer func() { w.failuresDue = time.Now().Add(failuresInterval) }()
	var failed, others []instanceWrite
	queued := map[string]bool{}
	for _, write := range remaining {
		if write.id != "" && w.table.hasNewFailure(write.id) {
			failed = append(failed, write)
		} else {
			others = append(others, write)
		}
		for _, c := range write.checks {
			queued[c.ID] = true
		}
	}
	copy(remaining, append(failed, others...))
	// Skip a check that a remaining write includes. The check may have moved to another instance
	// since the series began, and that write would replace the failure with the older version.
	return w.writeChecks(ctx, func(c *localCheck) bool { return c.isNewFailure() && !queued[c.row.ID] })
}

func (w *writer) writeChecks(ctx context.Context, selects func(*localCheck) bool) error {
	order, groups := w.table.dueChecks(selects)
	for _, options := range order {
		for batch := range slices.Chunk(groups[options], MaxChecksPerCall) {
			if err := w.writeUnthrottled(ctx, options, batch); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeUnthrottled writes a batch of checks to the catalog, except for those whose service has
// exceeded a rate limit. The servers count the whole batch against the service of its first check.
// If they reject the batch for that service's limit, it is sent again without that service's
// checks.
func (w *writer) writeUnthrottled(ctx context.Context, o mvcc.WriteOptions, batch []*health.Check) error {
	throttled := func(c *health.Check) bool { return w.throttle.services[c.ServiceName] }
	for {
		if batch = slices.DeleteFunc(batch, throttled); len(batch) == 0 {
			return nil
		}
		err := w.throttle.try(batch[0].ServiceName, func() error { return w.writeBatch(ctx, o, batch) })
		if !throttled(batch[0]) {
			return err
		}
	}
}

// writeBatch registers checks in one call. If the call is rejected, it retries each check
// separately to find the cause.
func (w *writer) writeBatch(ctx context.Context, o mvcc.WriteOptions, batch []*health.Check) error {
	err := w.register(ctx, o, w.table.registration(nil, batch))
	switch {
	case err == nil:
		w.markChecksSynced(batch)
		return nil
	case !refused(err):
		return fmt.Errorf("cannot register check %q: %w", batch[0].ID, err)
	case len(batch) == 1:
		if denied(err) || !w.lacksInstance(batch[0]) {
			w.reportRejection(err, "check", registering, batch[0].ID)
		}
		if code := mvcc.CodeOf(err); code == mvcc.Invalid || code == mvcc.Unknown {
			w.requestFullSyncIfLost(batch[0])
		} else if batch[0].Status == health.Critical {
			if err := w.withdraw(ctx, batch[0].ServiceID, fmt.Errorf("check %q: %w", batch[0].ID, err)); err != nil {
				return err
			}
		}
		w.table.recordCheckWrites(batch, err)
		return nil
	}
	for _, row := range batch {
		if err := w.writeBatch(ctx, o, []*health.Check{row}); err != nil {
			return err
		}
	}
	return nil
}

// Kinds of rejected operation, as named in metrics.
const registering, deregistering = "registration", "deregistration"

// reportRejection logs an entry that the catalog has rejected, and sets w.retryByFullSync if
// necessary. An ACL denial is logged as a warning and counted in the metrics, because an
// ACL administrator must fix it.
func (w *writer) reportRejection(err error, what, change, id string) {
	w.retryByFullSync = w.retryByFullSync || mvcc.CodeOf(err) == mvcc.DiskFull || (denied(err) && change == deregistering)
	if !denied(err) {
		w.logger.Error(logRefused, what, id, "error", err)
		return
	}
	if w.denials.add(denial{what, change, id, err.Error()}) {
		w.logger.Warn(logDenied, what, id, "error", err, incident.Probed.Attr())
	}
	w.metrics.Blocked(what, change)
}

// lacksInstance reports whether the catalog has rejected the instance that a check belongs to. In
// that case the check's own rejection need not be logged, because the instance's was.
func (w *writer) lacksInstance(row *health.Check) bool {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	s := w.table.services[row.ServiceID]
	return s != nil && s.refused
}

// requestFullSyncIfLost is called when the catalog has rejected a check. It sets w.needsFullSync if
// the check's instance is marked as synced, because the catalog may have lost the instance or the
// whole node.
func (w *writer) requestFullSyncIfLost(row *health.Check) {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	if s := w.table.services[row.ServiceID]; s != nil && s.synced && !s.refused {
		w.needsFullSync = true
	}
}

// takeNeedsFullSync returns w.needsFullSync, and clears it.
func (w *writer) takeNeedsFullSync() bool {
	needed := w.needsFullSync
	w.needsFullSync = false
	return needed
}

// markChecksSynced marks checks as accepted by the catalog, and logs each of them.
func (w *writer) markChecksSynced(checks []*health.Check) {
	w.table.recordCheckWrites(checks, nil)
	for _, row := range checks {
		w.logger.Info(logSyncedCheck, "check", row.ID)
	}
}

func (w *writer) removeServices(ctx context.Context) error {
	removed := map[string]bool{}
	defer w.dropCheckRemovals(removed)
	var writes []instanceWrite
	for id, removal := range w.copyGone(w.table.goneServices) {
		c := &catalog.Deregister{Node: w.table.name, ServiceID: id}
		writes = append(writes, instanceWrite{
			service: removal.service,
			send:    func() error { return w.sendRemoval(ctx, removal, c) },
			handle: func(outcome error) error {
				done, err := w.handleRemoval(c, outcome)
				if err != nil {
					return fmt.Errorf("cannot deregister service %q: %w", id, err)
				}
				w.dropRemoval(w.table.goneServices, id, removal)
				removed[id] = true
				if done {
					w.logger.Info(logGoneService, "service", id)
				}
				return nil
			},
		})
	}
	return w.writeInstances(ctx, writes, math.MaxInt)
}

// dropCheckRemovals drops the pending removals of the checks of the given instances. Deregistering
// those instances has already removed their checks from the catalog.
func (w *writer) dropCheckRemovals(services map[string]bool) {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	maps.DeleteFunc(w.table.goneChecks, func(_ string, gone removal) bool { return services[gone.with] })
}

// removeChecks deregisters the checks in due from the catalog, except those whose removal is no
// longer pending.
func (w *writer) removeChecks(ctx context.Context, due map[string]removal) error {
	checks := w.copyGone(w.table.goneChecks)
	maps.DeleteFunc(checks, func(id string, gone removal) bool { return due[id] != gone })
	services := w.copyGone(w.table.goneServices)
	for id, removal := range checks {
		if err := w.writeFailures(ctx, nil); err != nil {
			return err
		}
		if _, ok := services[removal.with]; ok || (w.throttle.last != nil && w.table.isUnsynced(removal.instance)) {
			// The check's instance is about to be removed or replaced in the catalog. Removing the
			// check now would make the instance look healthy until then.
			continue
		}
		if removal.instance == "" && w.throttle.last != nil && w.table.hasOutdatedInstance() {
			// A node-level check, such as maintenance mode, may be all that keeps an outdated
			// instance out of discovery while a rate limit delays its update.
			continue
		}
		if w.table.hasUnsyncedFailure(removal.instance) {
			// Another check of the instance has just failed, and may be the replacement of this
			// check. Write that failure before removing this check, or the instance could look
			// healthy in between.
			continue
		}
		err := w.throttle.try(removal.service, func() error {
			done, err := w.deregister(ctx, removal, &catalog.Deregister{Node: w.table.name, CheckID: id})
			if err != nil {
				return fmt.Errorf("cannot deregister check %q: %w", id, err)
			}
			w.dropRemoval(w.table.goneChecks, id, removal)
			if done {
				w.logger.Info(logGoneCheck, "check", id)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) copyGone(gone map[string]removal) map[string]removal {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	return maps.Clone(gone)
}

// dropRemoval deletes a completed removal from the pending removals in gone. It does nothing if the
// entry was registered and removed again in the meantime.
func (w *writer) dropRemoval(gone map[string]removal, id string, done removal) {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	if gone[id] == done {
		delete(gone, id)
	}
}

func (w *writer) register(ctx context.Context, o mvcc.WriteOptions, c *health.Register) error {
	ctx, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	return w.catalog.Register(ctx, o, c)
}

// deregister removes an instance or check from the catalog, and reports whether it succeeded. It
// uses the agent token and, if that is denied, the token that the entry was registered with.
//
// If the catalog rejects the removal permanently, deregister logs that and returns false without an
// error. The removal is then abandoned until the next full sync finds the entry again.
func (w *writer) deregister(ctx context.Context, gone removal, c *catalog.Deregister) (done bool, err error) {
	return w.handleRemoval(c, w.sendRemoval(ctx, gone, c))
}

func (w *writer) sendRemoval(ctx context.Context, gone removal, c *catalog.Deregister) error {
	ctx, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	err := w.catalog.Deregister(ctx, w.table.options(w.table.tokens.Agent(), gone.origin), c)
	if denied(err) && gone.token != "" {
		err = w.catalog.Deregister(ctx, w.table.options(gone.token, gone.origin), c)
	}
	return err
}

func (w *writer) handleRemoval(c *catalog.Deregister, err error) (done bool, _ error) {
	switch {
	case err == nil:
		return true, nil
	case !refused(err) || mvcc.CodeOf(err) == mvcc.DiskFull:
		// The failure is temporary, such as a full disk on the servers. Return the error, so that
		// the removal stays pending.
		return false, err
	case c.ServiceID != "":
		w.reportRejection(err, "service", deregistering, c.ServiceID)
	default:
		w.reportRejection(err, "check", deregistering, c.CheckID)
	}
	return false, nil
}

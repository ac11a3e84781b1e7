package local

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/kv/mvcc"
)

// writer tells the catalog what it does not know. Only the syncer calls it.
type writer struct {
	table   *table
	catalog Catalog
	logger  *slog.Logger
	blocked func(what, change string) // see [Config.Blocked]
	// doubt is set when the catalog refused a check of an instance that it should have.
	doubt bool
}

// write writes to the catalog what is marked as different: the node, then
// services with their checks, then other checks, then what is gone. What is new
// goes first, so that an instance which takes another's place leaves no gap. It
// stops at the first call that failed for reasons that may pass.
func (w *writer) write(ctx context.Context) error {
	for _, step := range []func(context.Context) error{
		w.writeNode, w.writeServices, w.writeChecks, w.removeServices, w.removeChecks,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// refused reports whether the catalog refused an entry for good. Such an entry is not
// offered again before the next full sync.
func refused(err error) bool {
	switch mvcc.CodeOf(err) {
	case mvcc.Invalid, mvcc.TooLarge, mvcc.Unknown, mvcc.Denied:
		return true
	}
	return false
}

func (w *writer) writeNode(ctx context.Context) error {
	t := w.table
	t.mu.Lock()
	node, settled := t.node, t.nodeSync || t.nodeDenied
	t.mu.Unlock()
	if settled {
		return nil
	}
	err := w.register(ctx, t.options(t.tokens.Agent(), mvcc.Origin{}), &health.Register{Registration: catalog.Registration{Node: node}})
	if denied(err) {
		w.tellRefusal(err, "node", registration, node.Name)
		t.mu.Lock()
		t.nodeDenied = true
		t.mu.Unlock()
		return nil
	}
	if err != nil { // were the node refused, its services would stand on another's
		return fmt.Errorf("cannot register node %q: %w", node.Name, err)
	}
	t.mu.Lock()
	t.nodeSync = t.node.Equal(&node)
	t.mu.Unlock()
	w.logger.Info(logSyncedNode, "node", node.Name)
	return nil
}

func (w *writer) writeServices(ctx context.Context) error {
	for _, due := range w.table.dueServices() {
		if err := w.writeService(ctx, due); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) writeService(ctx context.Context, due dueService) error {
	row, checks := due.row, due.checks
	err := w.register(ctx, due.options, w.table.registration(row, checks))
	// If a check is at fault, the instance stays out too: it would look healthy without it.
	if err != nil && !refused(err) {
		return fmt.Errorf("cannot register service %q: %w", row.ID, err)
	}
	w.table.mu.Lock()
	if s := w.table.services[row.ID]; s != nil && s.row == row {
		s.settle(err != nil)
	}
	w.table.mu.Unlock()
	if err != nil {
		w.tellRefusal(err, "service", registration, row.ID)
		return nil
	}
	w.logger.Info(logSyncedService, "service", row.ID)
	w.settle(checks)
	return nil
}

func (w *writer) writeChecks(ctx context.Context) error {
	order, groups := w.table.dueChecks()
	for _, options := range order {
		for batch := range slices.Chunk(groups[options], MaxChecksPerCall) {
			if err := w.writeBatch(ctx, options, batch); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeBatch registers checks in one call. If that is refused, each is offered
// alone, to find the one that is at fault.
func (w *writer) writeBatch(ctx context.Context, o mvcc.WriteOptions, batch []*health.Check) error {
	err := w.register(ctx, o, w.table.registration(nil, batch))
	switch {
	case err == nil:
		w.settle(batch)
		return nil
	case !refused(err):
		return fmt.Errorf("cannot register check %q: %w", batch[0].ID, err)
	case len(batch) == 1:
		if denied(err) || !w.lacksInstance(batch[0]) {
			w.tellRefusal(err, "check", registration, batch[0].ID)
		}
		if mvcc.CodeOf(err) == mvcc.Denied || mvcc.CodeOf(err) == mvcc.TooLarge {
			if err := w.withdraw(ctx, batch[0]); err != nil {
				return err
			}
		} else {
			w.doubtCatalog(batch[0])
		}
		w.table.settleChecks(batch, true)
		return nil
	}
	for _, row := range batch {
		if err := w.writeBatch(ctx, o, []*health.Check{row}); err != nil {
			return err
		}
	}
	return nil
}

// withdraw removes an instance from the catalog if that has refused a critical result of its
// check, because it would stay healthy there. The next full sync offers it again.
func (w *writer) withdraw(ctx context.Context, row *health.Check) error {
	t := w.table
	t.mu.Lock()
	s := t.services[row.ServiceID]
	t.mu.Unlock()
	if s == nil || row.Status != health.Critical {
		return nil
	}
	done, err := w.deregister(ctx, removal{token: s.token}, &catalog.Deregister{Node: t.name, ServiceID: row.ServiceID})
	if err != nil {
		return fmt.Errorf("cannot deregister service %q: %w", row.ServiceID, err)
	}
	if done {
		t.mu.Lock()
		defer t.mu.Unlock()
		if now := t.services[row.ServiceID]; now != nil {
			now.refused = true
		}
	}
	return nil
}

// What was refused, as metrics name it.
const registration, deregistration = "registration", "deregistration"

// tellRefusal tells of an entry that the catalog refused. What a token may not write is for
// those who manage tokens to mend.
func (w *writer) tellRefusal(err error, what, change, id string) {
	if !denied(err) {
		w.logger.Error(logRefused, what, id, "error", err)
		return
	}
	w.logger.Warn(logDenied, what, id, "error", err)
	if w.blocked != nil {
		w.blocked(what, change)
	}
}

// lacksInstance reports whether the catalog has refused the instance of a check, which was told then.
func (w *writer) lacksInstance(row *health.Check) bool {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	s := w.table.services[row.ServiceID]
	return s != nil && s.refused
}

// doubtCatalog notes that the catalog refused a check of an instance that it was
// thought to have: it may have lost the instance, or the whole node.
func (w *writer) doubtCatalog(row *health.Check) {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	if s := w.table.services[row.ServiceID]; s != nil && s.synced && !s.refused {
		w.doubt = true
	}
}

// takeDoubt reports whether there was such a doubt since it was asked last.
func (w *writer) takeDoubt() bool {
	doubt := w.doubt
	w.doubt = false
	return doubt
}

// settle notes that the catalog knows of checks.
func (w *writer) settle(checks []*health.Check) {
	w.table.settleChecks(checks, false)
	for _, row := range checks {
		w.logger.Info(logSyncedCheck, "check", row.ID)
	}
}

func (w *writer) removeServices(ctx context.Context) error {
	removed := map[string]bool{}
	defer w.forgetChecksOf(removed)
	for id, removal := range w.copyGone(w.table.goneServices) {
		done, err := w.deregister(ctx, removal, &catalog.Deregister{Node: w.table.name, ServiceID: id})
		if err != nil {
			return fmt.Errorf("cannot deregister service %q: %w", id, err)
		}
		w.forget(w.table.goneServices, id, removal)
		removed[id] = true
		if done {
			w.logger.Info(logGoneService, "service", id)
		}
	}
	return nil
}

// forgetChecksOf drops the removals of checks that went with their instances.
func (w *writer) forgetChecksOf(services map[string]bool) {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	maps.DeleteFunc(w.table.goneChecks, func(_ string, gone removal) bool { return services[gone.with] })
}

func (w *writer) removeChecks(ctx context.Context) error {
	checks := w.copyGone(w.table.goneChecks)
	services := w.copyGone(w.table.goneServices)
	for id, removal := range checks {
		if _, ok := services[removal.with]; ok {
			continue // its instance goes at the next write, and would look healthy until then
		}
		done, err := w.deregister(ctx, removal, &catalog.Deregister{Node: w.table.name, CheckID: id})
		if err != nil {
			return fmt.Errorf("cannot deregister check %q: %w", id, err)
		}
		w.forget(w.table.goneChecks, id, removal)
		if done {
			w.logger.Info(logGoneCheck, "check", id)
		}
	}
	return nil
}

func (w *writer) copyGone(gone map[string]removal) map[string]removal {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	return maps.Clone(gone)
}

// forget takes a removal off the list, unless the entry came back and was
// removed again meanwhile.
func (w *writer) forget(gone map[string]removal, id string, done removal) {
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

// deregister removes an entry: by the token of the agent or, if that is not allowed, by the
// one that the entry was registered with. One that the catalog will never let go is given up
// until the next full sync finds it again.
func (w *writer) deregister(ctx context.Context, gone removal, c *catalog.Deregister) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, CatalogTimeout)
	defer cancel()
	err = w.catalog.Deregister(ctx, w.table.options(w.table.tokens.Agent(), gone.asker), c)
	if denied(err) && gone.token != "" {
		err = w.catalog.Deregister(ctx, w.table.options(gone.token, gone.asker), c)
	}
	switch {
	case err == nil:
		return true, nil
	case !refused(err):
		return false, err
	case c.ServiceID != "":
		w.tellRefusal(err, "service", deregistration, c.ServiceID)
	default:
		w.tellRefusal(err, "check", deregistration, c.CheckID)
	}
	return false, nil
}

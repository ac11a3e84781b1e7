package local

import (
	"sync"

	"github.com/muster-sd/muster/kv/mvcc"
)

// request is a client's change to the registrations.
type request struct {
	by mvcc.Origin
	// prepare builds the plan. It is called again if the plan cannot be part of a batch.
	prepare func(*plan) error

	done      chan struct{} // closed once the fields below are set
	needsSync bool
	err       error
}

func (q *request) finish(needsSync bool, err error) {
	q.needsSync, q.err = needsSync, err
	close(q.done)
}

// requestQueue holds the requests that wait for the disk, in their order of arrival. Unlike coalesce.Batcher,
// it never starts a batch beside a slow one, so a slower disk makes the batches larger.
type requestQueue struct {
	// executing has an element while one of the callers executes a batch.
	executing chan struct{}

	mu      sync.Mutex
	pending []*request
}

// execute returns when a request is finished. Until then, its caller takes turns with the others at executing batches.
func (r *Registry) execute(q *request) {
	queue := &r.requests
	queue.mu.Lock()
	queue.pending = append(queue.pending, q)
	queue.mu.Unlock()
	for {
		select {
		case <-q.done:
			return
		case queue.executing <- struct{}{}:
			r.executeNextBatch(q)
		}
	}
}

// executeNextBatch executes the first requests of the queue, unless the caller's own is finished.
func (r *Registry) executeNextBatch(own *request) {
	queue := &r.requests
	defer func() { <-queue.executing }()
	select {
	case <-own.done:
		return
	default:
	}
	r.change.Lock()
	defer r.change.Unlock()
	queue.mu.Lock()
	first := queue.pending[:min(len(queue.pending), maxBatchRequests)]
	queue.mu.Unlock()
	finished := r.executeBatch(first)
	queue.mu.Lock()
	defer queue.mu.Unlock()
	clear(queue.pending[:finished])
	queue.pending = queue.pending[finished:]
}

// executeBatch executes requests up to the first that depends on an earlier one, and returns their number.
// The caller must hold the change lock.
func (r *Registry) executeBatch(requests []*request) (finished int) {
	b := newBatch()
	var admitted []*request
	for _, q := range requests {
		p := r.newPlan(q.by)
		err := q.prepare(p)
		if b.bytes >= maxBatchBytes || b.outdates(p) {
			break
		}
		finished++
		if err == nil {
			err = p.rejectContainerChanges()
		}
		if err == nil && !p.isEmpty() {
			if err = b.admit(p); err == nil {
				admitted = append(admitted, q)
				continue
			}
		}
		q.finish(false, err)
	}
	if len(admitted) == 0 {
		return finished
	}
	err := r.applyBatch(b)
	for i, q := range admitted {
		if err != nil && len(admitted) > 1 {
			r.executeBatch([]*request{q}) // one unwritable file, or a full disk, must not fail the others
		} else {
			q.finish(err == nil && r.table.needsSync(b.plans[i]), err)
		}
	}
	return finished
}

// entryKey identifies an instance or a check.
type entryKey struct{ folder, id string }

// batch is a list of plans that share their writes to the disk. All are built from the same state of the table,
// so none may use an entry that an earlier one changes.
type batch struct {
	plans   []*plan
	changed map[entryKey]bool
	// The plans add this much to the table, and write bytes to the disk.
	services, checks, bytes int
	growth                  ledger
}

func newBatch() *batch { return &batch{changed: map[entryKey]bool{}, growth: newLedger()} }

// outdates reports whether p was built from entries that the batch changes.
func (b *batch) outdates(p *plan) bool {
	for _, key := range append(p.changes(), p.read...) {
		if b.changed[key] {
			return true
		}
	}
	return false
}

// admit adds a plan, unless it would exceed a limit together with the earlier ones.
func (b *batch) admit(p *plan) error {
	services, checks := p.added()
	if n := len(p.table.services) + b.services + services; n > MaxServices {
		return tooLarge("%d services exceed the limit of %d per agent", n, MaxServices)
	}
	if n := len(p.table.checks) + b.checks + checks; n > MaxChecks {
		return tooLarge("%d checks exceed the limit of %d per agent", n, MaxChecks)
	}
	if err := p.reserveMemory(&b.growth); err != nil {
		return err
	}
	b.plans, b.services, b.checks = append(b.plans, p), b.services+services, b.checks+checks
	for _, key := range p.changes() {
		b.changed[key] = true
	}
	for _, f := range p.files.files {
		b.bytes += len(f.content)
	}
	return nil
}

// applyPlan applies a single plan.
func (r *Registry) applyPlan(p *plan) error {
	b := newBatch()
	if err := b.admit(p); err != nil {
		return err
	}
	return r.applyBatch(b)
}

// applyBatch applies all plans or none. It writes to disk first, so that no reader sees a change that a crash could undo.
func (r *Registry) applyBatch(b *batch) error {
	edits := make([]*edit, len(b.plans))
	for i, p := range b.plans {
		edits[i] = &p.files
	}
	if err := r.store.apply(edits...); err != nil {
		return err
	}
	for _, p := range b.plans {
		r.activate(p)
	}
	return nil
}

package local

import (
	"slices"
	"sync"

	"github.com/muster-sd/muster/internal/mvcc"
)

// request is one API call that changes the registrations, such as the registration of a service.
type request struct {
	by mvcc.Origin
	// prepare adds the requested change to an empty plan. It is called again with a new plan if the
	// request has to move to another batch.
	prepare func(*plan) error

	done      chan struct{} // closed once the fields below are set
	needsSync bool
	err       error
}

func (q *request) finish(needsSync bool, err error) {
	q.needsSync, q.err = needsSync, err
	close(q.done)
}

// requestQueue holds the requests that wait to be written to disk, in their order of arrival. Only
// one batch of requests runs at a time, so a slower disk makes the batches larger. In contrast,
// coalesce.Batcher would start a second batch beside a slow one.
type requestQueue struct {
	// executing is a semaphore. It holds an element while a goroutine executes a batch.
	executing chan struct{}

	mu      sync.Mutex
	pending []*request
}

// execute queues a request, and returns when the request has finished. There is no worker
// goroutine: the waiting callers take turns at executing batches from the front of the queue.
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

// executeNextBatch executes one batch from the front of the queue, unless the caller's own request
// has already finished. The caller must have acquired the executing semaphore, which this function
// releases.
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

// executeBatch executes a prefix of requests as one batch, and returns the length of that prefix.
// The batch ends before the first request that uses an entry which an earlier request changes, or
// when it reaches maxBatchBytes. The caller must hold r.change.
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
			// Repeat each request alone, so that one request's unwritable file, or a full disk,
			// does not fail the requests that can succeed.
			r.executeBatch([]*request{q})
		} else {
			q.finish(err == nil && r.table.needsSync(b.plans[i]), err)
		}
	}
	return finished
}

// entryKey identifies an instance or a check. folder is servicesFolder or checksFolder.
type entryKey struct{ folder, id string }

// batch is a list of plans that are written to disk together. All of its plans are built from the
// same state of the table, so no plan may use an entry that an earlier plan changes.
type batch struct {
	plans   []*plan
	changed map[entryKey]bool
	// services and checks are the numbers of entries that the plans add to the table. bytes is the
	// total size of the files that they write.
	services, checks, bytes int
	growth                  ledger
}

func newBatch() *batch { return &batch{changed: map[entryKey]bool{}, growth: newLedger()} }

// outdates reports whether the planned change p reads or changes an instance or check that the
// batch already changes. In that case p is based on outdated data, and must be built again after
// the batch has been applied.
func (b *batch) outdates(p *plan) bool {
	return slices.ContainsFunc(append(p.changes(), p.read...), func(key entryKey) bool { return b.changed[key] })
}

// admit adds a plan to the batch. It returns an error instead if the plan, together with the
// earlier plans, would exceed the agent's limit on services, checks or memory.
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

// applyPlan applies a single plan, as a batch of its own. The caller must hold r.change.
func (r *Registry) applyPlan(p *plan) error {
	b := newBatch()
	if err := b.admit(p); err != nil {
		return err
	}
	return r.applyBatch(b)
}

// applyBatch applies all plans of a batch, or none. It writes the files before it updates the
// table, so that no reader sees a change that a crash could undo.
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

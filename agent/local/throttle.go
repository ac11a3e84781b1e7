package local

import (
	"context"
	"math/rand/v2"
	"sync"

	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/internal/mvcc"
)

// maxThrottledServices is the number of services with the same token that may hit a rate limit
// during one push. After that, the token's remaining registrations wait for the next push.
// Attempting them all would delay the check updates, which are written after the registrations.
const maxThrottledServices = 16

// throttle tracks the services that have exceeded a rate limit during one push. The remaining
// changes of such a service wait for the next push, which keeps them in order. Other services are
// still written, because each has its own share of the rate limit.
type throttle struct {
	services map[string]bool
	last     error
	repeated bool // the previous push also hit a rate limit
}

// try calls write, unless the service has already exceeded a rate limit during this push. If write
// fails because of a rate limit, try records that and returns nil. It returns all other errors.
func (t *throttle) try(service string, write func() error) error {
	if t.services[service] {
		return nil
	}
	err := write()
	if !isThrottled(err) {
		return err
	}
	t.services[service], t.last = true, err
	return nil
}

func isThrottled(err error) bool {
	code := mvcc.CodeOf(err)
	return code == mvcc.RetryLater || code == mvcc.RetryElsewhere
}

// writeDue registers instances in the catalog. If the previous push hit a rate limit, it shuffles
// them first, so that the same instances do not always come last and get rejected.
func (w *writer) writeDue(ctx context.Context, all []dueService) error {
	if w.throttle.repeated {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	writes := make([]instanceWrite, len(all))
	for i, due := range all {
		writes[i] = instanceWrite{
			service: due.row.Name, token: due.options.Token, id: due.row.ID, checks: due.checks,
			send:   func() error { return w.register(ctx, due.options, w.table.registration(due.row, due.checks)) },
			handle: func(outcome error) error { return w.handleRegistration(ctx, due, outcome) },
		}
	}
	return w.writeInstances(ctx, writes, maxThrottledServices)
}

// instanceWrite is the registration or removal of one instance in the catalog. send performs the
// write, and may run concurrently with other sends. handle processes the outcome, and runs in the
// syncer's goroutine.
type instanceWrite struct {
	service, token string
	send           func() error
	handle         func(outcome error) error
	// id and checks are the instance and the checks that a registration writes. A removal has neither.
	id     string
	checks []*health.Check
}

// concurrency returns how many catalog writes may be in flight at once. That is one for each client
// that is waiting for its change, but only one after a rate limit was hit.
//
// Without waiting clients, each agent therefore sends one write at a time. That protects the
// servers when all agents refill an empty catalog at once.
func (w *writer) concurrency() int {
	if w.throttle.repeated || w.throttle.last != nil {
		return 1
	}
	return min(max(int(w.callers.Load()), 1), maxCatalogWrites)
}

// writeInstances executes the writes, several at a time. It skips the writes of services that have
// exceeded a rate limit. Once maxRejected services with the same token have exceeded a limit, it
// skips all remaining writes with that token. It stops at the first error that is not caused by a
// rate limit.
func (w *writer) writeInstances(ctx context.Context, writes []instanceWrite, maxRejected int) (failure error) {
	t, rejected := &w.throttle, map[string]int{}
	for len(writes) > 0 && failure == nil {
		if err := w.writeFailures(ctx, writes); err != nil {
			return err
		}
		var round []instanceWrite
		for ; len(writes) > 0 && len(round) < w.concurrency(); writes = writes[1:] {
			if next := writes[0]; rejected[next.token] >= maxRejected {
				t.services[next.service] = true
			} else if !t.services[next.service] {
				round = append(round, next)
			}
		}
		outcomes := make([]error, len(round))
		var sending sync.WaitGroup
		for i, write := range round {
			sending.Go(func() { outcomes[i] = write.send() })
		}
		sending.Wait()
		for i, write := range round {
			switch err := write.handle(outcomes[i]); {
			case isThrottled(err):
				if !t.services[write.service] {
					rejected[write.token]++
				}
				t.services[write.service], t.last = true, err
			case failure == nil, mvcc.CodeOf(err) == mvcc.Timeout:
				// Report a timeout in preference to any other error, because the caller must learn
				// that a write has an unknown outcome.
				failure = err
			}
		}
	}
	return failure
}

// isUnsynced reports whether the catalog lacks the current version of a registered instance.
func (t *table) isUnsynced(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.services[id]
	return s != nil && !s.synced
}

// hasOutdatedInstance reports whether the catalog lists an instance whose removal, new definition or
// failure has not been written yet.
func (t *table) hasOutdatedInstance() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.touched {
		s := t.services[id]
		if s == nil || s.published == nil {
			continue
		}
		if !s.synced {
			return true
		}
		for check := range t.owned[id] {
			if t.checks[check].isNewFailure() {
				return true
			}
		}
	}
	return len(t.goneServices) > 0
}

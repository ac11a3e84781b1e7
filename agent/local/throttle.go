package local

import (
	"context"
	"math/rand/v2"
	"sync"

	"github.com/muster-sd/muster/kv/mvcc"
)

// maxThrottledServices is how many services of one token may be rejected in a round before its other
// registrations wait too. They would delay the health updates that follow them.
const maxThrottledServices = 16

// throttle holds the services that have exceeded a rate limit in one round of writes. Their other changes wait
// for the next round, which keeps them in order. Other services have their own shares of the limit.
type throttle struct {
	services map[string]bool
	last     error
	repeated bool // the previous round exceeded a limit
}

// try calls write unless the service has exceeded a rate limit. It returns only errors that affect all services.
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

// writeDue registers instances. After a rejection their order is random, so that no name always comes last.
func (w *writer) writeDue(ctx context.Context, all []dueService) error {
	if w.throttle.repeated {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	writes := make([]instanceWrite, len(all))
	for i, due := range all {
		writes[i] = instanceWrite{
			service: due.row.Name, token: due.options.Token,
			send:   func() error { return w.register(ctx, due.options, w.table.registration(due.row, due.checks)) },
			handle: func(outcome error) error { return w.handleRegistration(ctx, due, outcome) },
		}
	}
	return w.writeInstances(writes, maxThrottledServices)
}

// instanceWrite is the registration or removal of an instance in the catalog. Only send is called concurrently.
type instanceWrite struct {
	service, token string
	send           func() error
	handle         func(outcome error) error
}

// concurrency returns how many writes may be in flight: one for each waiting client. The agents of a cluster
// thus never send more at once than their clients do, also when all of them fill an empty catalog.
func (w *writer) concurrency() int {
	if w.throttle.repeated || w.throttle.last != nil {
		return 1
	}
	return min(max(int(w.callers.Load()), 1), maxCatalogWrites)
}

// writeInstances executes the writes of the services that are within the rate limits. It skips a token's
// remaining writes once maxRejected of its services are not.
func (w *writer) writeInstances(writes []instanceWrite, maxRejected int) (failure error) {
	t, rejected := &w.throttle, map[string]int{}
	for len(writes) > 0 && failure == nil {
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
			case failure == nil, mvcc.CodeOf(err) == mvcc.Timeout: // the syncer must learn of an unknown outcome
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

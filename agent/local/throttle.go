package local

import (
	"context"
	"math/rand/v2"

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
	t, rejected := &w.throttle, map[string]int{}
	if t.repeated {
		rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	for _, due := range all {
		if rejected[due.options.Token] >= maxThrottledServices {
			t.services[due.row.Name] = true
		}
		before := len(t.services)
		if err := t.try(due.row.Name, func() error { return w.writeService(ctx, due) }); err != nil {
			return err
		}
		rejected[due.options.Token] += len(t.services) - before
	}
	return nil
}

// isUnsynced reports whether the catalog lacks the current version of a registered instance.
func (t *table) isUnsynced(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.services[id]
	return s != nil && !s.synced
}

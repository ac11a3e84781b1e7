package local

import "github.com/muster-sd/muster/kv/mvcc"

// throttle holds the services that have exceeded a rate limit in one round of writes. Their other changes wait
// for the next round, which keeps them in order. Other services have their own shares of the limit.
type throttle struct {
	services map[string]bool
	last     error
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

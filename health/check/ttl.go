package check

import (
	"strings"
	"sync"
	"time"

	"github.com/muster-sd/muster/health"
)

// Output of an expired TTL check.
const (
	ttlExpired       = "TTL expired"
	ttlExpiredOutput = ttlExpired + " (last output before timeout follows): "
)

// RebootedOutput is the output of a TTL check whose last update the agent has discarded.
const RebootedOutput = "The host has rebooted since the last report"

// ttl is a TTL check. It becomes critical if there is no update in time.
type ttl struct {
	duration time.Duration
	limit    int
	results  *publisher

	mu     sync.Mutex // held while a result is published, so that stop waits for it
	last   string
	status health.Status // the status of the last update
	timer  *time.Timer
	// generation is incremented each time the timer restarts, so that expire can ignore an earlier
	// timer.
	generation int
	stopped    bool
	// updated is the time of the last update. expires is when the TTL expires, or zero once it has
	// expired.
	updated, expires time.Time
}

func startTTL(duration time.Duration, limit int, o Options) *ttl {
	t := &ttl{duration: duration, limit: limit, results: o.publisher(), last: o.Output}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !o.Expires.IsZero() {
		duration = min(duration, time.Until(o.Expires))
	}
	t.restart(duration)
	return t
}

// restart restarts the TTL timer. The caller must hold t.mu.
func (t *ttl) restart(duration time.Duration) {
	if t.timer != nil {
		t.timer.Stop()
	}
	t.generation++
	t.expires = time.Now().Add(duration)
	generation := t.generation
	t.timer = time.AfterFunc(duration, func() { t.expire(generation) })
}

func (t *ttl) expire(generation int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped || generation != t.generation {
		return
	}
	t.expires = time.Time{}
	last := t.last
	// The last output is the advice about time units that an earlier expiry has added. Do not quote
	// it, because the check's definition may have been corrected since.
	if strings.HasSuffix(last, UnitAdvice) {
		last = ""
	}
	t.results.publish(result{status: health.Critical, output: withHint(ExpiredOutput(last), UnitHint("TTL", t.duration)), cause: timedOut})
}

func (t *ttl) schedule() (last, next time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.updated, t.expires
}

func (t *ttl) update(status health.Status, output string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped {
		return false
	}
	t.status, t.last, t.updated = status, truncate(output, t.limit), time.Now()
	t.restart(t.duration)
	t.results.publish(result{status: status, output: t.last})
	return true
}

func (t *ttl) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	t.timer.Stop()
}

// ExpiredOutput returns the output of a TTL check that has expired, which quotes the check's last
// output. If the last output already reports an expiry, it is returned unchanged instead of being
// nested.
func ExpiredOutput(last string) string {
	switch {
	case last == "":
		return ttlExpired
	case strings.HasPrefix(last, ttlExpired):
		return last
	default:
		return ttlExpiredOutput + last
	}
}

package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"syscall"

	"golang.org/x/time/rate"

	"github.com/muster-sd/muster/health"
)

// A cause classifies why a check is not passing, such as "timeout" or "HTTP 503". It omits the
// details that vary between runs, such as ports, times and response bodies. Causes are used only to
// notice that a check now fails for a different reason; see [Observer.CauseChanged].
type cause string

const (
	timedOut     cause = "timeout"
	lookupFailed cause = "lookup"
)

// causeOf returns the cause of an error.
func causeOf(err error) cause {
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return lookupFailed
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return timedOut
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return cause(errno.Error())
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	// These errors have no type of their own, so classify them by their message. Their type is
	// shared with every other error that errors.New returns.
	if err == io.EOF || err == http.ErrSchemeMismatch {
		return cause(err.Error())
	}
	return cause(fmt.Sprintf("%T", err))
}

// publisher passes the results of one check to its [Observer].
type publisher struct {
	observer Observer

	// status and cause are those of the last result. pending is set if the cause has changed, but
	// the rate limiter has not yet allowed the call of CauseChanged.
	status  health.Status
	cause   cause
	pending bool
	limit   *rate.Limiter
}

func (o *Options) publisher() *publisher {
	return &publisher{observer: o.Observer, status: o.Status}
}

// publish passes a result to the observer. It must not be called concurrently.
func (p *publisher) publish(r result) {
	p.observer.Notify(r.status, r.output, r.tolerated)
	// Report a new cause only if the status is unchanged. After a status change, the agent writes
	// the output to the catalog at once anyway.
	p.pending = r.status == p.status && r.status != health.Passing && (p.pending || r.cause != p.cause)
	p.status, p.cause = r.status, r.cause
	if !p.pending {
		return
	}
	if p.limit == nil {
		p.limit = rate.NewLimiter(rate.Every(causeInterval), causeBurst)
	}
	if p.limit.Allow() {
		p.pending = false
		p.observer.CauseChanged()
	}
}

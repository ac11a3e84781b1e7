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

// A cause identifies why a check does not pass, without the details that vary between runs, such as ports, times and
// response bodies. It is only compared with the earlier causes of the same check.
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
	if err == io.EOF || err == http.ErrSchemeMismatch { // their type is that of all plain errors
		return cause(err.Error())
	}
	return cause(fmt.Sprintf("%T", err))
}

// publisher passes the results of one check to its agent.
type publisher struct {
	notify       func(health.Status, string)
	tolerated    func(health.Status, string) // may be nil
	causeChanged func()                      // may be nil

	// status and cause are those of the last result. pending is set while a change of cause waits for limit.
	status  health.Status
	cause   cause
	pending bool
	limit   *rate.Limiter
}

func (o *Options) publisher() *publisher {
	return &publisher{notify: o.Notify, tolerated: o.NotifyTolerated, causeChanged: o.CauseChanged, status: o.Status}
}

// publish reports a result. Calls must not overlap.
func (p *publisher) publish(r result) {
	if r.tolerated && p.tolerated != nil {
		p.tolerated(r.status, r.output)
	} else {
		p.notify(r.status, r.output)
	}
	// A new status needs no announcement, because the agent writes it at once with its output.
	p.pending = r.status == p.status && r.status != health.Passing && (p.pending || r.cause != p.cause)
	p.status, p.cause = r.status, r.cause
	if !p.pending || p.causeChanged == nil {
		return
	}
	if p.limit == nil {
		p.limit = rate.NewLimiter(rate.Every(causeInterval), causeBurst)
	}
	if p.limit.Allow() {
		p.pending = false
		p.causeChanged()
	}
}

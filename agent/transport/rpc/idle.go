package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// IdleTimer limits how long a call may go without receiving data. Unlike a deadline, it lets a large
// response take as long as it needs on a slow link.
type IdleTimer struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	timer   *time.Timer
	timeout time.Duration
}

// errIdle is the cause with which an IdleTimer cancels its context.
var errIdle = errors.New("the idle timeout has expired")

// NewIdleTimer returns a context that is canceled when timeout passes without a call of
// [IdleTimer.Restart]. The caller must call [IdleTimer.Stop].
func NewIdleTimer(ctx context.Context, timeout time.Duration) (context.Context, *IdleTimer) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &IdleTimer{ctx, cancel, time.AfterFunc(timeout, func() { cancel(errIdle) }), timeout}
}

// Restart starts the timeout again. Use it as [QueryRequest.Progress].
func (t *IdleTimer) Restart() { t.timer.Reset(t.timeout) }

// Stop releases the timer and its context. err is the result of the call. Stop returns err, or an
// error that wraps [context.DeadlineExceeded] if the timer has canceled the call.
func (t *IdleTimer) Stop(err error) error {
	t.timer.Stop()
	t.cancel(nil)
	if errors.Is(err, context.Canceled) && context.Cause(t.ctx) == errIdle {
		return fmt.Errorf("the server sent nothing for %v: %w", t.timeout.Round(time.Millisecond), context.DeadlineExceeded)
	}
	return err
}

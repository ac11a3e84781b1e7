package rpc

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// IdleTimer limits how long a call may go without receiving data. Unlike a deadline, it lets a large
// response take as long as it needs on a slow link. It also lets a call wait while the responses to
// other calls fill its connection.
type IdleTimer struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	timer   *time.Timer
	timeout time.Duration

	restarts atomic.Uint64
	conn     atomic.Pointer[clientConn] // the connection of the call, once it has one
	reads    atomic.Uint64              // the reads on conn at the beginning of the timeout
}

// errIdle is the cause with which an IdleTimer cancels its context.
var errIdle = errors.New("the idle timeout has expired")

type idleTimerKey struct{}

// NewIdleTimer returns a context that is canceled when timeout passes without a call of
// [IdleTimer.Restart]. The caller must call [IdleTimer.Stop].
func NewIdleTimer(ctx context.Context, timeout time.Duration) (context.Context, *IdleTimer) {
	t := &IdleTimer{timeout: timeout}
	t.ctx, t.cancel = context.WithCancelCause(context.WithValue(ctx, idleTimerKey{}, t))
	t.timer = time.AfterFunc(timeout, t.expire)
	return t.ctx, t
}

// watchConn tells the IdleTimer of a call, if it has one, which connection the call uses.
func watchConn(ctx context.Context, conn *clientConn) {
	if t, ok := ctx.Value(idleTimerKey{}).(*IdleTimer); ok {
		t.reads.Store(conn.raw.reads.Load())
		t.conn.Store(conn)
	}
}

// Restart starts the timeout again. Use it as [QueryRequest.Progress].
func (t *IdleTimer) Restart() {
	if conn := t.conn.Load(); conn != nil {
		t.reads.Store(conn.raw.reads.Load())
	}
	t.restarts.Add(1)
	t.timer.Reset(t.timeout)
}

func (t *IdleTimer) expire() {
	restarts := t.restarts.Load()
	switch congested := t.isCongested(); {
	case t.restarts.Load() != restarts || t.ctx.Err() != nil:
	case congested:
		t.Restart()
	default:
		t.cancel(errIdle)
	}
}

// isCongested reports whether other responses hold up the call's connection. A ping then waits behind
// those responses, while their data keeps arriving. Arriving data alone would also fit a fast
// connection to a server on which only this call hangs.
func (t *IdleTimer) isCongested() bool {
	conn := t.conn.Load()
	if conn == nil || conn.raw.reads.Load() == t.reads.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(t.ctx, conn.raw.roundTrip+min(congestedPing, t.timeout/4))
	defer cancel()
	reads := conn.raw.reads.Load()
	return conn.ping(ctx) != nil && conn.raw.reads.Load() != reads
}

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

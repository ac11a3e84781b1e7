package cli

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

// interrupts is who sees to the user's interrupts: the command itself if it has taken them, and
// else the process.
type interrupts struct{ taken atomic.Bool }

// UntilInterrupted is a context that ends when the user, or the system, asks the process to. It is
// for commands that have something to finish then.
func (s Streams) UntilInterrupted(more ...os.Signal) (context.Context, context.CancelFunc) {
	if s.interrupts != nil {
		s.interrupts.taken.Store(true)
	}
	return signal.NotifyContext(context.Background(), append(more, os.Interrupt, syscall.SIGTERM)...)
}

// reportInterrupt says that a command was interrupted, and has the process end as it would have
// without that, so that loops of shells end, too. The returned function ends the wait for it.
func (s Streams) reportInterrupt() (end func()) {
	if signal.Ignored(os.Interrupt) {
		return func() {}
	}
	came, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(came, os.Interrupt)
	go func() {
		select {
		case <-done:
		case <-came:
			if !s.interrupts.taken.Load() {
				fmt.Fprintln(s.Err, "Error: interrupted before the agent had answered")
				exitByInterrupt()
			}
		}
	}()
	return func() {
		signal.Stop(came)
		close(done)
	}
}

package cli

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
)

// handlesInterrupts records whether the command handles interrupts itself. Like the signal
// handlers, it belongs to the process.
var handlesInterrupts atomic.Bool

// UntilInterrupted returns a context that is canceled when the process receives SIGINT, SIGTERM or
// one of the signals in more. It is for commands that must clean up before they exit.
func (Streams) UntilInterrupted(more ...os.Signal) (context.Context, context.CancelFunc) {
	handlesInterrupts.Store(true)
	return signal.NotifyContext(context.Background(), append(more, os.Interrupt, syscall.SIGTERM)...)
}

// reportInterrupt installs a handler for SIGINT that prints an error and then raises the signal
// again, so that a shell loop around the command stops too. The handler does nothing if the command
// has called [Streams.UntilInterrupted]. The returned function removes the handler.
func (s Streams) reportInterrupt() (end func()) {
	if signal.Ignored(os.Interrupt) {
		return func() {}
	}
	received, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(received, os.Interrupt)
	go func() {
		select {
		case <-done:
		case <-received:
			if !handlesInterrupts.Load() {
				fmt.Fprintln(s.Err, "Error: interrupted while waiting for the agent")
				exitByInterrupt()
			}
		}
	}()
	return func() {
		signal.Stop(received)
		close(done)
	}
}

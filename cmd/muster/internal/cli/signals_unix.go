//go:build unix

package cli

import (
	"os"
	"os/signal"
	"syscall"
)

// exitByInterrupt ends the process by the signal that it was sent.
func exitByInterrupt() {
	signal.Reset(os.Interrupt)
	_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
	select {} // until it is delivered
}

// IgnoreSignals keeps two signals from ending a process that has more to do: SIGPIPE, or
// a reader of the agent's log that goes away would take the agent with it, and SIGUSR1
// while the agent starts.
func IgnoreSignals() { signal.Ignore(syscall.SIGPIPE, syscall.SIGUSR1) }

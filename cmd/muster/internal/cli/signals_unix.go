//go:build unix

package cli

import (
	"os"
	"os/signal"
	"syscall"
)

// exitByInterrupt terminates the process with SIGINT.
func exitByInterrupt() {
	signal.Reset(os.Interrupt)
	_ = syscall.Kill(os.Getpid(), syscall.SIGINT)
	select {} // until it is delivered
}

// IgnoreSignals ignores SIGPIPE, so that the process survives a closed log pipe, and SIGUSR1,
// which the agent handles only after startup.
func IgnoreSignals() { signal.Ignore(syscall.SIGPIPE, syscall.SIGUSR1) }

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
	select {} // wait until the signal kills the process
}

// IgnoreSignals makes the process ignore SIGPIPE and SIGUSR1. SIGPIPE would kill the process when
// the pipe for its log is closed. The agent handles SIGUSR1, but only once it has started.
func IgnoreSignals() { signal.Ignore(syscall.SIGPIPE, syscall.SIGUSR1) }

//go:build unix

package runcmd

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// fatalSignals returns the catchable signals other than SIGINT and SIGTERM that end a Go program.
// It omits those that are ignored, as SIGHUP is under nohup.
func fatalSignals() []os.Signal {
	var signals []os.Signal
	for _, name := range []string{"HUP", "QUIT", "ABRT", "ILL", "TRAP", "BUS", "FPE", "SEGV", "SYS", "STKFLT", "EMT"} {
		if s := unix.SignalNum("SIG" + name); s != 0 && !signal.Ignored(s) {
			signals = append(signals, s)
		}
	}
	return signals
}

// keepRunning prevents job control and a closed standard error from stopping the session renewals
// of a lock holder. The child inherits the ignored signals, so it is not suspended while holding
// the lock either. SIGPIPE is caught instead, so that the child's pipelines work as usual.
func keepRunning() {
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}

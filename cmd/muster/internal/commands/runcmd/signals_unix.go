//go:build unix

package runcmd

import (
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// fatalSignals returns the catchable signals other than SIGINT and SIGTERM that end a Go program.
// It omits the signals that this process ignores, such as SIGHUP under nohup.
func fatalSignals() []os.Signal {
	var signals []os.Signal
	for _, name := range []string{"HUP", "QUIT", "ABRT", "ILL", "TRAP", "BUS", "FPE", "SEGV", "SYS", "STKFLT", "EMT"} {
		if s := unix.SignalNum("SIG" + name); s != 0 && !signal.Ignored(s) {
			signals = append(signals, s)
		}
	}
	return signals
}

// ignoreJobControl prevents this process from being suspended by job control, or killed by a write
// to a closed standard error. Either would stop the renewals of the lock's session.
//
// The child inherits the ignored job control signals, so it is not suspended while it holds the
// lock either. SIGPIPE is caught rather than ignored, because the child would inherit that too, and
// its pipelines rely on SIGPIPE.
func ignoreJobControl() {
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
}

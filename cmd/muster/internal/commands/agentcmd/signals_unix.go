//go:build unix

package agentcmd

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// watchDumps delivers SIGUSR1, which asks for the metrics, until stop is called.
func watchDumps() (asked <-chan os.Signal, stop func()) {
	channel := make(chan os.Signal, 1)
	signal.Notify(channel, syscall.SIGUSR1)
	return channel, func() {
		signal.Stop(channel)
		cli.IgnoreSignals()
	}
}

package agentcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// Log messages that operators and scripts search for. Their text must not change.
const (
	phraseLeaving = "Gracefully shutting down agent..."
	phraseNoLeave = "Graceful shutdown disabled. Exiting"
)

// process holds the methods of [agent.Agent] that [lifecycle] calls in response to signals.
type process interface {
	// Run serves until ctx is canceled, the agent leaves, or a component fails.
	Run(ctx context.Context) error
	// Settled returns a channel that is closed once the agent is the leader or has joined a
	// cluster.
	Settled() <-chan struct{}
	// CheckRejoin returns an error if the agent would be unable to register its services again
	// after leaving, because it cannot reach a leader.
	CheckRejoin(ctx context.Context) error
	// Leave gracefully leaves the cluster.
	Leave(ctx context.Context) error
	// AnnounceStop tells the servers that the agent is about to stop without leaving the cluster.
	AnnounceStop()
	// Reread reloads the configuration. On failure it changes nothing.
	Reread() (config.Report, error)
	// DumpMetrics writes the metrics of the last complete interval.
	DumpMetrics(w io.Writer) error
}

// lifecycle runs an agent and maps signals to actions:
//
//	SIGHUP, files changed ───► Reread
//	SIGUSR1 ─────────────────► DumpMetrics
//	SIGINT, SIGTERM ──┬─leave─► Leave (15 s at most) ─► stop ─► exit 0
//	                  └─stop──► stop ─────────────────────────► exit 1
//	a second one of these ────────────────────────────────────► exit 1 at once
//	Run returns by itself ────────────────────────────────────► exit 0, or 1 on an error
type lifecycle struct {
	agent   process
	config  *config.Config
	signals <-chan os.Signal
	// changed reports changes to the configuration files. It is nil without auto_reload_config.
	changed <-chan struct{}
	// dumps delivers requests for a metrics dump. It is nil on a platform without SIGUSR1.
	dumps  <-chan os.Signal
	logger *slog.Logger
	errors io.Writer
	close  func() error // closes the logs
	// signaled is called when a signal stops the agent.
	signaled func()
	// signalStatus is the exit code after SIGINT or SIGTERM. Zero selects the default exit codes.
	signalStatus int
}

// watchSignals delivers reload and shutdown signals until stop is called.
func watchSignals() (signals chan os.Signal, stop func()) {
	channel := make(chan os.Signal, pendingSignals)
	cli.IgnoreSignals()
	signal.Notify(channel, syscall.SIGHUP, os.Interrupt, syscall.SIGTERM)
	return channel, func() { signal.Stop(channel) }
}

// run runs the agent and handles signals until the agent stops. It returns the exit code.
func (l *lifecycle) run() int {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	stopped := make(chan error, 1)
	go func() { stopped <- l.agent.Run(ctx) }()
	go l.dump(ctx)
	// Reloads run in a goroutine of their own, because they can wait for a file forever. One
	// waiting reload is enough, since it reads whatever has changed before it begins.
	reloads, reloadsEnded := make(chan string, 1), make(chan error)
	go func() {
		defer close(reloadsEnded)
		for reason := range reloads {
			_, _ = l.reload(reason)
		}
	}()
	requestReload := func(reason string) {
		select {
		case reloads <- reason:
		default:
		}
	}
	for {
		select {
		case err := <-stopped:
			close(reloads)
			return l.exitCodeFor(err)
		case <-l.changed:
			requestReload("a file changed")
		case received := <-l.signals:
			if received == syscall.SIGHUP {
				requestReload(received.String())
				continue
			}
			briefly(l.signaled)
			close(reloads)
			hurried := errors.Is(l.await(reloadsEnded, fileTimeout), errSecondSignal)
			return cmp.Or(l.signalStatus, l.shutDown(received, hurried, stop, stopped))
		}
	}
}

// shutDown ends the agent after the signal received, and returns the exit code. hurried says that a
// second signal has already arrived, so that shutDown must not wait for anything.
func (l *lifecycle) shutDown(received os.Signal, hurried bool, stop context.CancelFunc, stopped <-chan error) int {
	if l.leavesOn(received) {
		l.logger.Info(phraseLeaving, "signal", received.String())
		if hurried {
			l.logger.Error("Did not leave gracefully", "error", errSecondSignal)
			return cli.ExitFailed
		}
		return l.leave(stop, stopped)
	}
	l.logger.Info(phraseNoLeave, "signal", received.String())
	if hurried {
		l.agent.AnnounceStop() // or the servers would take the stop for a crash
		return cli.ExitFailed
	}
	return l.stop(stop, stopped)
}

// dump writes the metrics to standard error whenever l.dumps requests it, until ctx is canceled.
// Shutdown does not wait for this goroutine, because standard error may be a pipe that blocks.
func (l *lifecycle) dump(ctx context.Context) {
	for {
		select {
		case <-l.dumps:
			if err := l.agent.DumpMetrics(l.errors); err != nil {
				l.logger.Warn("cannot write the metrics", "error", err)
			}
		case <-ctx.Done():
			return
		}
	}
}

// exitCodeFor returns the exit code of an agent that stopped without a signal.
func (l *lifecycle) exitCodeFor(err error) int {
	if err == nil || errors.Is(err, context.Canceled) {
		return cli.ExitOK
	}
	briefly(func() { printStartError(l.errors, fmt.Errorf("the agent failed: %w", err)) })
	return cli.ExitFailed
}

// leavesOn reports whether the configuration makes the agent leave the cluster gracefully when it
// receives this signal.
func (l *lifecycle) leavesOn(received os.Signal) bool {
	if received == os.Interrupt {
		return !l.config.SkipLeaveOnInterrupt
	}
	return l.config.LeaveOnTerminate
}

// reload reloads the configuration and logs a failure. After an error, the agent keeps its current
// configuration.
func (l *lifecycle) reload(reason string) (config.Report, error) {
	l.logger.Info("Reloading configuration...", "reason", reason)
	report, err := l.agent.Reread()
	if err != nil {
		l.logger.Error("Failed to reload configuration", "error", err)
	}
	return report, err
}

// leave leaves the cluster and then stops the agent.
func (l *lifecycle) leave(stop context.CancelFunc, stopped <-chan error) int {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	left := make(chan error, 1)
	go func() { left <- l.leaveUnlessCutOff(ctx) }()
	switch err := l.await(left, leaveTimeout); {
	case errors.Is(err, errSecondSignal), errors.Is(err, errTimeout):
		l.logger.Error("Did not leave gracefully", "error", err)
		return cli.ExitFailed
	case err != nil:
		l.logger.Error("Did not leave gracefully", "error", err)
		return l.stop(stop, stopped)
	}
	stop()
	if err := l.await(stopped, stopTimeout); err != nil && !errors.Is(err, context.Canceled) {
		l.logger.Error("Did not shut down cleanly", "error", err)
		return cli.ExitFailed
	}
	return cli.ExitOK
}

// leaveUnlessCutOff leaves the cluster, unless the agent cannot reach a leader. Leaving deregisters
// the agent's instances, and after a restart during an outage it could not register them again. In
// that case it only announces that the agent is stopping.
func (l *lifecycle) leaveUnlessCutOff(ctx context.Context) error {
	if err := l.agent.CheckRejoin(ctx); err != nil {
		l.logger.Warn("stopping without leaving the cluster, because no leader can be reached; if this node will not return, use muster force-leave", "error", err)
		l.agent.AnnounceStop()
		return nil
	}
	return l.agent.Leave(ctx)
}

// stop shuts the agent down without leaving the cluster, and returns the exit code. The cluster
// marks the node as failed unless the agent returns soon.
func (l *lifecycle) stop(stop context.CancelFunc, stopped <-chan error) int {
	l.agent.AnnounceStop()
	stop()
	if err := l.await(stopped, stopTimeout); err != nil && !errors.Is(err, context.Canceled) {
		l.logger.Error("Did not shut down cleanly", "error", err)
	}
	return cli.ExitFailed
}

// Reasons for abandoning a graceful shutdown.
var (
	errSecondSignal = errors.New("received a second signal")
	errTimeout      = errors.New("timed out")
)

// await returns the result that it receives from end. It gives up with errTimeout after limit, and
// with errSecondSignal if another shutdown signal arrives.
func (l *lifecycle) await(end <-chan error, limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		select {
		case err := <-end:
			return err
		case <-timer.C:
			return fmt.Errorf("%w after %s", errTimeout, limit)
		case received := <-l.signals:
			if received != syscall.SIGHUP {
				return errSecondSignal
			}
		}
	}
}

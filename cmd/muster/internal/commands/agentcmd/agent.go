package agentcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/journal"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/process/logging"
	"github.com/muster-sd/muster/agent/process/systemd"
	"github.com/muster-sd/muster/agent/transport/listen"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/unit"
	"github.com/muster-sd/muster/cmd/muster/internal/winservice"
	"github.com/muster-sd/muster/internal/loop"
	"github.com/muster-sd/muster/internal/sys/errno"
)

func agentCommand() *cli.Command {
	return &cli.Command{
		Name:    "agent",
		Summary: "Run a Muster agent",
		Details: `Configuration sources are applied in this order, and later ones override earlier ones:
files, flags, -hcl fragments.

SIGHUP reloads the configuration, as does a file change if auto_reload_config is set.
SIGUSR1 writes the metrics of the last 10 seconds to standard error.

SIGINT and SIGTERM stop the agent. Depending on skip_leave_on_interrupt and
leave_on_terminate, it either leaves the cluster gracefully and exits with 0, or stops
without leaving and exits with 1. A second signal forces an immediate exit.

For a Windows service, a stop acts as SIGTERM, and the control paramchange as SIGHUP.`,
		Examples: []cli.Example{
			{Description: "Run an in-memory development server on the loopback address", Line: "muster agent -dev"},
			{Description: "Run a single server with persistent data", Line: "muster agent -server -bootstrap-expect=1 -data-dir=/var/lib/muster"},
			{Description: "Read the configuration from a directory", Line: "muster agent -config-dir=/etc/muster.d"},
		},
		New: func() cli.Runner { return &agentRunner{start: startAgent} },
	}
}

// startFunc is a function that creates an agent that is ready to run.
type startFunc func(agent.Options) (process, error)

// startAgent creates a real agent.
func startAgent(options agent.Options) (process, error) {
	created, err := agent.New(options)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return created, nil
}

type agentRunner struct {
	flags *config.Flags
	start startFunc
	// socketUnit is set if a systemd socket unit has passed sockets to this process.
	socketUnit bool
}

func (r *agentRunner) Define(flags *flag.FlagSet) { r.flags = config.RegisterFlags(flags) }

func (r *agentRunner) Run(streams cli.Streams, _ []string) error {
	exitWithInput(streams.In)
	limitGarbage()
	signals, stop := watchSignals()
	defer stop()
	signalContext, stopNotifying := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stopNotifying()
	life, err := unlessStopped(signalContext, func() (*lifecycle, error) { return r.prepare(streams.ForLog(), signals) })
	if err != nil {
		return failStart(streams.Err, err)
	}
	defer func() { _ = life.close() }() // after this, messages go to standard error, not the log
	ctx, stopWatching := context.WithCancel(context.Background())
	defer stopWatching()
	go limitHeap(ctx, life.config.MemoryBytes)
	life.changed = r.watch(ctx, life.config)
	var stopDumps func()
	life.dumps, stopDumps = watchDumps()
	defer stopDumps()
	removePidFile, err := unlessStopped(signalContext, func() (func(), error) { return writePidFile(life.config.PidFile) })
	if err != nil {
		return failStart(streams.Err, err)
	}
	defer briefly(removePidFile)
	if stopReloads, err := unit.ServeReloads(func() (config.Report, error) { return life.reload("systemd") }); err != nil {
		life.logger.Warn("cannot create the reload socket, so systemctl reload will not report failures", "error", err)
	} else {
		defer stopReloads()
	}
	stopped, err := unit.AllowQuickRestart()
	if err != nil {
		life.logger.Warn("cannot write to the runtime directory, so systemd will pause before it repairs a crash", "error", err)
	}
	life.signaled = stopped
	winservice.Started(signals)
	go announceReady(ctx, streams.ForLog().Out, life.agent.Settled(), life.config, streams.Invocation())
	if code := life.run(); code != cli.ExitOK {
		return cli.ExitStatus(code)
	}
	return nil
}

// prepare loads the configuration, prints the banner and creates the agent.
func (r *agentRunner) prepare(streams cli.Streams, signals <-chan os.Signal) (*lifecycle, error) {
	stored, activated := systemd.TakeSockets()
	r.socketUnit = len(activated) > 0
	inherited := listen.Inherit(stored, activated)
	defer inherited.Release()
	status, err := signalStatus()
	if err != nil {
		return nil, err
	}
	cfg, err := r.load()
	if err != nil {
		return nil, err
	}
	defer time.AfterFunc(holdTimeout, inherited.Release).Stop()
	stdout := logging.NewQueue("standard output", logging.WithPriorities(streams.Out), cfg.LogJSON)
	if !cfg.LogJSON {
		printBanner(stdout, cfg, streams.AsConsul)
	}
	level := new(slog.LevelVar)
	level.Set(cfg.LogLevel)
	out, closeLogs, err := openLogs(cfg, stdout, signals, openSyslog)
	if err != nil {
		return nil, err
	}
	logger := logging.New(out, level, cfg.LogJSON)
	for _, warning := range append(cfg.Warnings, exposureWarnings(cfg)...) {
		logger.Warn(warning)
	}
	created, err := r.start(agent.Options{
		Config: cfg, Logger: logger, Level: level, Reload: r.load, Started: debug.FreeOSMemory,
		Supervisor: systemd.FromEnvironment(logger), Inherited: inherited,
		StalledLogs: func() []string { return logging.Stalled(out) },
	})
	if err != nil {
		if _, away := errors.AsType[*datadir.AwayError](err); away {
			err = logRepeatedly(logger, err, signals)
		}
		return nil, errors.Join(err, closeLogs())
	}
	return &lifecycle{agent: created, config: cfg, signals: signals, logger: logger, errors: streams.Err, close: closeLogs, signalStatus: status}, nil
}

// logRepeatedly logs a startup error rejoinErrorRepeats times, with a pause after each, and then
// returns that error. If a shutdown signal arrives, it returns early, and adds errSignaled.
func logRepeatedly(logger *slog.Logger, err error, signals <-chan os.Signal) error {
	pause := time.NewTicker(rejoinErrorInterval)
	defer pause.Stop()
	for range rejoinErrorRepeats {
		logger.Error(err.Error())
		if !waitForTick(pause.C, signals) {
			return errors.Join(err, errSignaled)
		}
	}
	return err
}

// waitForTick waits for a tick. It returns false if a shutdown signal arrives first.
func waitForTick(tick <-chan time.Time, signals <-chan os.Signal) bool {
	for {
		select {
		case <-tick:
			return true
		case received := <-signals:
			if received != syscall.SIGHUP {
				return false
			}
		}
	}
}

// watch returns a channel that receives a value when the configuration files change, or nil unless
// auto_reload_config is set. Several changes during one reload result in a single value.
func (r *agentRunner) watch(ctx context.Context, cfg *config.Config) <-chan struct{} {
	if !cfg.AutoReload {
		return nil
	}
	changed := make(chan struct{}, 1)
	go config.Watch(ctx, r.flags.Sources(), func() { loop.Wake(changed) })
	return changed
}

// load reads the current contents of all configuration sources.
func (r *agentRunner) load() (*config.Config, error) {
	sources := r.flags.Sources()
	sources.SocketUnit = r.socketUnit
	return config.Load(sources)
}

// failStart prints the error that has prevented the start, and returns the exit status.
func failStart(w io.Writer, err error) error {
	briefly(func() { printStartError(w, err) })
	if status, _ := signalStatus(); status != 0 && errors.Is(err, errSignaled) {
		return cli.ExitStatus(status)
	}
	return cli.ExitStatus(cli.ExitFailed)
}

// printStartError prints a fatal error with the prefix that Consul uses.
func printStartError(w io.Writer, err error) {
	message := "==> " + err.Error()
	if errors.Is(err, errno.AddressInUse) {
		message += "; stop the agent, demo or other program that listens there, or choose another port"
	}
	printError(w, message)
}

// printError prints an error message. If w is connected to systemd's journal, it prefixes each line
// with the priority for errors.
func printError(w io.Writer, message string) {
	if ok, _ := journal.StderrIsJournalStream(); ok && w == os.Stderr {
		message = "<3>" + strings.ReplaceAll(message, "\n", "\n<3>")
	}
	fmt.Fprintln(w, message)
}

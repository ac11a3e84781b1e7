package agentcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/muster-sd/muster/agent"
	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/logging"
	"github.com/muster-sd/muster/agent/systemd"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func agentCommand() *cli.Command {
	return &cli.Command{
		Name:    "agent",
		Summary: "Run the agent until a signal ends it",
		Details: `Settings come from files, flags and fragments; a later source counts before an
earlier one: files in their order, then flags, then -hcl.

SIGHUP reads the settings again, and so does a change of their files with
auto_reload_config. SIGUSR1 writes the metrics of the last 10 seconds to standard
error. SIGINT and SIGTERM end the agent: after a graceful leave with exit code 0, where
leave_on_terminate and skip_leave_on_interrupt ask for one, else at once with exit
code 1. A second of these signals does not wait.`,
		Examples: []cli.Example{
			{Description: "For development: in memory, on the loopback address", Line: "muster agent -dev"},
			{Description: "A server of its own, with its data on disk", Line: "muster agent -server -bootstrap-expect=1 -data-dir=/var/lib/muster"},
			{Description: "With a folder of settings", Line: "muster agent -config-dir=/etc/muster.d"},
		},
		New: func() cli.Runner { return &agentRunner{start: startAgent} },
	}
}

// start makes an agent that is ready to run.
type start func(agent.Options) (process, error)

// startAgent makes a real one.
func startAgent(options agent.Options) (process, error) {
	made, err := agent.New(options)
	if err != nil {
		return nil, err // not the nil *agent.Agent, which would be no nil process
	}
	return made, nil
}

type agentRunner struct {
	flags *config.Flags
	start start
}

func (r *agentRunner) Define(flags *flag.FlagSet) { r.flags = config.RegisterFlags(flags) }

func (r *agentRunner) Run(streams cli.Streams, _ []string) error {
	limitGarbage()
	signals, stop := watchSignals()
	defer stop()
	life, err := r.prepare(streams.ForLog(), signals)
	if err != nil {
		printStartError(streams.Err, err)
		return cli.ExitStatus(cli.ExitFailed)
	}
	defer func() { _ = life.close() }() // what is said from here on is on standard error
	ctx, stopWatching := context.WithCancel(context.Background())
	defer stopWatching()
	life.changed = r.watch(ctx, life.config)
	var stopDumps func()
	life.dumps, stopDumps = watchDumps()
	defer stopDumps()
	removePidFile, err := writePidFile(life.config.PidFile)
	if err != nil {
		printStartError(streams.Err, err)
		return cli.ExitStatus(cli.ExitFailed)
	}
	defer removePidFile()
	if code := life.run(); code != cli.ExitOK {
		return cli.ExitStatus(code)
	}
	return nil
}

// prepare reads the configuration, says what is about to start, and makes the
// agent.
func (r *agentRunner) prepare(streams cli.Streams, signals <-chan os.Signal) (*lifecycle, error) {
	cfg, err := r.load()
	if err != nil {
		return nil, err
	}
	if !cfg.LogJSON {
		printBanner(streams.Out, cfg, streams.AsConsul)
	}
	level := new(slog.LevelVar)
	level.Set(cfg.LogLevel)
	out, closeLogs, err := openLogs(cfg, streams.Out, signals, openSyslog)
	if err != nil {
		return nil, err
	}
	logger := logging.New(out, level, cfg.LogJSON)
	for _, warning := range append(cfg.Warnings, exposed(cfg)...) {
		logger.Warn(warning)
	}
	made, err := r.start(agent.Options{Config: cfg, Logger: logger, Level: level, Reload: r.load, Started: debug.FreeOSMemory, Supervisor: systemd.FromEnvironment(logger)})
	if err != nil {
		if _, away := errors.AsType[*datadir.AwayError](err); away {
			repeat(logger, err, signals)
		}
		return nil, errors.Join(err, closeLogs())
	}
	return &lifecycle{agent: made, config: cfg, signals: signals, logger: logger, errors: streams.Err, close: closeLogs}, nil
}

// repeat logs for a while why the agent does not run, until a signal ends that.
func repeat(logger *slog.Logger, err error, signals <-chan os.Signal) {
	pause := time.NewTicker(awayPause)
	defer pause.Stop()
	for range awayLines {
		logger.Error(err.Error())
		if !waitUnlessTold(pause.C, signals) {
			return
		}
	}
}

// waitUnlessTold waits for a tick, and reports whether no signal asked to end.
func waitUnlessTold(tick <-chan time.Time, signals <-chan os.Signal) bool {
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

// watch tells when the files of the configuration changed, if it asks for that,
// until ctx ends. Changes while one is attended to are one.
func (r *agentRunner) watch(ctx context.Context, cfg *config.Config) <-chan struct{} {
	if !cfg.AutoReload {
		return nil
	}
	changed := make(chan struct{}, 1)
	go config.Watch(ctx, r.flags.Sources(), func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	return changed
}

// load reads every source of the command line, as it is now.
func (r *agentRunner) load() (*config.Config, error) {
	return config.Load(r.flags.Sources())
}

// printStartError says why the agent does not run, in the shape that people
// look for at the end of a log.
func printStartError(w io.Writer, err error) { fmt.Fprintf(w, "==> %v\n", err) }

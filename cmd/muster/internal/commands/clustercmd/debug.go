package clustercmd

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/sys/atomicfile"
	"github.com/muster-sd/muster/internal/sys/private"
)

func debugCommand() *cli.Command {
	return &cli.Command{
		Name:    "debug",
		Summary: "Capture a debug archive from an agent",
		Details: `Captures the agent's settings, debug logs, metrics, members, host information and Go
profiles. The archive contains names and addresses. Secrets in the settings are hidden.

Profiles require enable_debug in the agent's configuration or, with ACLs, a token with
operator:read. Unavailable data is skipped with a warning. An interrupt stops the
capture and saves the data collected so far.`,
		Examples: []cli.Example{
			{Description: "Capture five minutes to a timestamped file", Line: "muster debug"},
			{Description: "Capture only logs and metrics for 30 seconds", Line: "muster debug -duration=30s -interval=10s -capture=logs -capture=metrics -output=slow"},
		},
		New: func() cli.Runner { return &debugRunner{} },
	}
}

type debugRunner struct {
	connection cli.Connection
	duration   time.Duration
	interval   time.Duration
	output     string
	archive    bool
	targets    cli.ListFlag
}

func (r *debugRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.DurationVar(&r.duration, "duration", 5*time.Minute, fmt.Sprintf("How long to capture, at least %s.", minDebugDuration))
	flags.DurationVar(&r.interval, "interval", 30*time.Second, fmt.Sprintf("The interval between metrics and memory samples, at least %s.", minDebugInterval))
	flags.StringVar(&r.output, "output", "", "The output `path`, without an extension. Default: a timestamped name in the current directory.")
	flags.BoolVar(&r.archive, "archive", true, "Create a .tar.gz archive. With -archive=false, create a directory.")
	flags.Var(&r.targets, "capture", "Capture only this `target`: "+strings.Join(debugTargets(), ", ")+". May be repeated.")
	flags.Duration("since", 0, "Accepted for Consul compatibility and ignored. Only new log messages are captured.")
}

func (r *debugRunner) Run(streams cli.Streams, _ []string) error {
	if err := r.check(); err != nil {
		return err
	}
	if r.output == "" {
		r.output = streams.ProgramName() + "-debug-" + fileTime(time.Now())
	}
	target, err := r.target()
	if err != nil {
		return err
	}
	version, err := r.version()
	if err != nil {
		return err
	}
	// Collect the data in a hidden directory, so that nobody mistakes an incomplete capture for the
	// result.
	unfinished, err := os.MkdirTemp(filepath.Dir(target), ".*.unfinished")
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", filepath.Dir(target), cli.Cause(err))
	}
	defer os.RemoveAll(unfinished)
	name := filepath.Base(r.output)
	dir := filepath.Join(unfinished, "content", name)
	if err := errors.Join(os.Mkdir(filepath.Dir(dir), 0o700), private.Mkdir(dir)); err != nil {
		return fmt.Errorf("cannot create the directory %s: %w", name, cli.Cause(err))
	}
	ctx, stop := streams.UntilInterrupted()
	defer stop()
	fmt.Fprintf(streams.Out, "Capturing from the agent at %s for %s: %s\n", r.connection.ServerAddress(), r.duration, strings.Join(r.targets, ", "))
	capture := &capture{connection: &r.connection, dir: dir, duration: r.duration, interval: r.interval}
	if err := capture.run(ctx, streams, r.targets); err != nil {
		return fmt.Errorf("cannot save the capture; the data was discarded: %w", err)
	}
	if err := capture.index(version, r.targets); err != nil {
		return err
	}
	if err := r.finish(unfinished, dir, target); err != nil {
		return fmt.Errorf("cannot save %s: %w", target, cli.Cause(err))
	}
	fmt.Fprintf(streams.Out, "Saved %s\n", target)
	return nil
}

func (r *debugRunner) check() error {
	switch {
	case r.duration < minDebugDuration:
		return fmt.Errorf("-duration=%s: must be at least %s", r.duration, minDebugDuration)
	case r.interval < minDebugInterval:
		return fmt.Errorf("-interval=%s: must be at least %s", r.interval, minDebugInterval)
	case r.interval > r.duration:
		return fmt.Errorf("-interval=%s must not be longer than -duration=%s", r.interval, r.duration)
	}
	for _, target := range r.targets {
		if !slices.Contains(debugTargets(), target) {
			return fmt.Errorf("-capture=%s: must be one of %s", target, strings.Join(debugTargets(), ", "))
		}
	}
	if len(r.targets) == 0 {
		r.targets = debugTargets()
	}
	slices.Sort(r.targets)
	r.targets = slices.Compact(r.targets)
	return nil
}

// target returns the path of the archive or directory that will hold the capture. It returns an
// error if that path already exists.
func (r *debugRunner) target() (string, error) {
	r.output = strings.TrimRight(r.output, string(filepath.Separator))
	if name := filepath.Base(r.output); r.output == "" || name == "." || name == ".." {
		return "", fmt.Errorf("-output must name a new file or directory, not %q", r.output)
	}
	target := r.output
	if r.archive {
		target += ".tar.gz"
	}
	for _, path := range []string{r.output, target} {
		if _, err := os.Lstat(path); err == nil {
			return "", fmt.Errorf("%s already exists; choose another path with -output", path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("cannot use %s: %w", path, cli.Cause(err))
		}
	}
	return target, nil
}

// version returns the agent's version. The request also shows whether the agent is reachable before
// the capture begins.
func (r *debugRunner) version() (string, error) {
	client, err := r.connection.Client()
	if err != nil {
		return "", err
	}
	self, err := client.Agent().Self()
	if err != nil {
		return "", fmt.Errorf("cannot query the agent: %w", err)
	}
	return fmt.Sprint(self["Config"]["Version"]), nil
}

// finish archives the capture if requested and moves it to target.
func (r *debugRunner) finish(unfinished, dir, target string) error {
	written := dir
	if r.archive {
		written = filepath.Join(unfinished, "archive")
		if err := archiveDir(filepath.Dir(dir), written); err != nil {
			return err
		}
	}
	if err := os.Rename(written, target); err != nil {
		return err
	}
	return atomicfile.SyncFolder(filepath.Dir(target))
}

// archiveDir writes the contents of a directory to a new archive.
func archiveDir(dir, path string) error {
	file, err := private.Create(path, 0o600)
	if err != nil {
		return err
	}
	packed := gzip.NewWriter(file)
	archive := tar.NewWriter(packed)
	return errors.Join(archive.AddFS(os.DirFS(dir)), archive.Close(), packed.Close(), file.Sync(), file.Close())
}

// fileTime formats a time for use in a file name.
func fileTime(t time.Time) string {
	return strings.ReplaceAll(t.UTC().Format(time.RFC3339), ":", "-")
}

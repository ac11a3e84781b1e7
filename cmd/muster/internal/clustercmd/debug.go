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

	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func debugCommand() *cli.Command {
	return &cli.Command{
		Name:    "debug",
		Summary: "Collect what helps to find out what is wrong with an agent",
		Details: `Watches the agent for a while and saves what it saw in a new archive: its log at the
level debug, metrics, members, figures of the machine, and profiles of the process. No
secrets are in it, but names and addresses are.

Profiles need enable_debug in the agent's configuration or, with access control, a token
with operator:read. What cannot be had is left out, with a warning. An interrupt ends the
watching, and the archive has what came until then.`,
		Examples: []cli.Example{
			{Description: "Five minutes, in a file named by the time", Line: "muster debug"},
			{Description: "Only the log and metrics of 30 seconds", Line: "muster debug -duration=30s -interval=10s -capture=logs -capture=metrics -output=slow"},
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
	since      time.Duration
}

func (r *debugRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.DurationVar(&r.duration, "duration", 5*time.Minute, fmt.Sprintf("How `long` to watch, %s or more.", minDebugDuration))
	flags.DurationVar(&r.interval, "interval", 30*time.Second, fmt.Sprintf("How `long` to wait between two looks at metrics and memory, %s or more.", minDebugInterval))
	flags.StringVar(&r.output, "output", "", "The `path` of the archive, without its ending, or of the folder. By default it has\nthe time in its name, in this folder.")
	flags.BoolVar(&r.archive, "archive", true, "Make an archive, .tar.gz. With -archive=false it is a folder.")
	flags.Var(&r.targets, "capture", "Only this `part`: "+strings.Join(debugTargets(), ", ")+". May be repeated.")
	flags.DurationVar(&r.since, "since", 0, "Accepted and ignored: agents tell what they log from now on. A `duration`.")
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
	// Until it is whole, everything is where it does not look like a result.
	unfinished, err := os.MkdirTemp(filepath.Dir(target), ".*.unfinished")
	if err != nil {
		return fmt.Errorf("cannot write to %s: %w", filepath.Dir(target), cli.Cause(err))
	}
	defer os.RemoveAll(unfinished)
	name := filepath.Base(r.output)
	folder := filepath.Join(unfinished, "content", name)
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return fmt.Errorf("cannot make the folder %s: %w", name, cli.Cause(err))
	}
	ctx, stop := streams.UntilInterrupted()
	defer stop()
	fmt.Fprintf(streams.Out, "Watching the agent at %s for %s: %s\n", r.connection.ServerAddress(), r.duration, strings.Join(r.targets, ", "))
	capture := &capture{connection: &r.connection, folder: folder, duration: r.duration, interval: r.interval}
	if err := capture.all(ctx, streams, r.targets); err != nil {
		return fmt.Errorf("cannot save what the agent told, and nothing is left of it: %w", err)
	}
	if err := capture.index(version, r.targets); err != nil {
		return err
	}
	if err := r.finish(unfinished, folder, target); err != nil {
		return fmt.Errorf("cannot save %s: %w", target, cli.Cause(err))
	}
	fmt.Fprintf(streams.Out, "Saved %s\n", target)
	return nil
}

func (r *debugRunner) check() error {
	switch {
	case r.duration < minDebugDuration:
		return fmt.Errorf("-duration=%s: it must be %s or more", r.duration, minDebugDuration)
	case r.interval < minDebugInterval:
		return fmt.Errorf("-interval=%s: it must be %s or more", r.interval, minDebugInterval)
	case r.interval > r.duration:
		return fmt.Errorf("-interval=%s must not be longer than -duration=%s", r.interval, r.duration)
	}
	for _, target := range r.targets {
		if !slices.Contains(debugTargets(), target) {
			return fmt.Errorf("-capture=%s: it must be one of %s", target, strings.Join(debugTargets(), ", "))
		}
	}
	if len(r.targets) == 0 {
		r.targets = debugTargets()
	}
	slices.Sort(r.targets)
	r.targets = slices.Compact(r.targets)
	return nil
}

// target is the file or the folder that is to be made.
func (r *debugRunner) target() (string, error) {
	r.output = strings.TrimRight(r.output, string(filepath.Separator))
	if name := filepath.Base(r.output); r.output == "" || name == "." || name == ".." {
		return "", fmt.Errorf("-output must name a new file or folder, not %q", r.output)
	}
	target := r.output
	if r.archive {
		target += ".tar.gz"
	}
	for _, path := range []string{r.output, target} {
		if _, err := os.Lstat(path); err == nil {
			return "", fmt.Errorf("%s is there already: name another by -output", path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("cannot use %s: %w", path, cli.Cause(err))
		}
	}
	return target, nil
}

// version asks who is to be watched, and so whether anybody is there.
func (r *debugRunner) version() (string, error) {
	client, err := r.connection.Client()
	if err != nil {
		return "", err
	}
	self, err := client.Agent().Self()
	if err != nil {
		return "", fmt.Errorf("cannot watch the agent: %w", err)
	}
	return fmt.Sprint(self["Config"]["Version"]), nil
}

// finish gives what was collected its name.
func (r *debugRunner) finish(unfinished, folder, target string) error {
	written := folder
	if r.archive {
		written = filepath.Join(unfinished, "archive")
		if err := packFolder(filepath.Dir(folder), written); err != nil {
			return err
		}
	}
	if err := os.Rename(written, target); err != nil {
		return err
	}
	return files.SyncFolder(filepath.Dir(target))
}

// packFolder writes all that is in a folder to a new archive.
func packFolder(folder, path string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	packed := gzip.NewWriter(file)
	archive := tar.NewWriter(packed)
	return errors.Join(archive.AddFS(os.DirFS(folder)), archive.Close(), packed.Close(), file.Sync(), file.Close())
}

// fileTime is a time as it stands in names of files.
func fileTime(t time.Time) string {
	return strings.ReplaceAll(t.UTC().Format(time.RFC3339), ":", "-")
}

package agentcmd

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func validateCommand() *cli.Command {
	return &cli.Command{
		Name:      "validate",
		Summary:   "Validate configuration files without starting an agent",
		Arguments: "PATH...",
		MinArgs:   1,
		MaxArgs:   -1,
		Details: `Each PATH is a file or directory, read as with -config-file and -config-dir. Together
they are validated as the configuration of one agent. Errors and warnings name the file,
line and column. Warnings, such as those about checks that can never pass or missing
certificate files, go to standard error and do not affect the exit code.

If you pass files that define only services and checks, they are validated without the
rest of an agent's configuration. If you pass a directory or use -strict, the paths must
contain a complete agent configuration.`,
		Examples: []cli.Example{
			{Description: "Validate a directory", Line: "muster validate /etc/muster.d"},
			{Description: "Validate a service definition", Line: "muster validate web.hcl"},
			{Description: "Validate a file without a .hcl or .json extension", Line: "muster validate -config-format=hcl agent.conf"},
		},
		New: func() cli.Runner { return &validateRunner{} },
	}
}

type validateRunner struct {
	quiet  bool
	strict bool
	format string
}

func (r *validateRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.quiet, "quiet", false, "Suppress the success message.")
	flags.BoolVar(&r.strict, "strict", false, "Treat TLS files that are missing on this host, or that the current user cannot read, as errors. Exit with status 2 if the configuration is invalid.")
	flags.StringVar(&r.format, "config-format", "", "The `format` of all files, regardless of extension: hcl or json.")
}

// partialConfigAdvice returns the advice to print if validation fails in a way that suggests that
// paths hold only a part of an agent's configuration.
func partialConfigAdvice(paths []string) string {
	const reason = "The paths are validated as a complete agent configuration.\n"
	var files []string
	for _, path := range paths {
		files = append(files, filePatterns(path)...)
	}
	if len(files) == 0 || slices.Equal(files, paths) {
		return reason + "Specify the whole configuration directory or, without -strict, files that define only services and checks.\n"
	}
	return reason + "To validate only services and checks, run: muster validate " + strings.Join(files, " ") + "\n"
}

// filePatterns returns shell patterns, such as "DIR/*.hcl", that match the configuration files in
// the directory path. If path is not a readable directory, it returns path itself.
func filePatterns(path string) (patterns []string) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return []string{path}
	}
	for _, extension := range []string{".hcl", ".json"} {
		if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return filepath.Ext(e.Name()) == extension }) {
			patterns = append(patterns, filepath.Join(path, "*"+extension))
		}
	}
	return patterns
}

func (r *validateRunner) Run(streams cli.Streams, paths []string) error {
	warnings, err := r.validate(paths)
	if err != nil {
		printError(streams.Err, "Config validation failed: "+err.Error())
		if errors.Is(err, config.ErrNoDataDir) {
			fmt.Fprint(streams.Err, partialConfigAdvice(paths))
		}
		if r.strict {
			return cli.ExitStatus(exitInvalidConfig)
		}
		return cli.ExitStatus(cli.ExitFailed)
	}
	for _, warning := range warnings {
		fmt.Fprintln(streams.Err, warning)
	}
	if !r.quiet {
		fmt.Fprintln(streams.Out, "Configuration is valid!")
	}
	return nil
}

// exitInvalidConfig is the exit status of a failed validation with -strict. It cannot be 1, because
// the systemd units of earlier releases treat that status as success: a server exits with 1 on
// SIGTERM.
const exitInvalidConfig = 2

func (r *validateRunner) validate(paths []string) (warnings []string, err error) {
	if !r.strict {
		return config.Validate(paths, r.format)
	}
	loaded, err := config.Load(config.Sources{Files: paths, Format: r.format})
	if err != nil {
		return nil, err
	}
	return append(loaded.Warnings, loaded.Notes...), loaded.CheckServerCredential()
}

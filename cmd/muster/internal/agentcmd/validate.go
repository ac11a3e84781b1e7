package agentcmd

import (
	"flag"
	"fmt"
	"strings"

	"github.com/muster-sd/muster/agent/config"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func validateCommand() *cli.Command {
	return &cli.Command{
		Name:      "validate",
		Summary:   "Check configuration files without starting an agent",
		Arguments: "PATH...",
		MinArgs:   1,
		MaxArgs:   -1,
		Details: `Each PATH is a file or a folder, read as the agent would read it with -config-file
and -config-dir; all together are checked as the configuration of one agent.
Errors and warnings name the file, line and column. Warnings, among them those
about checks that can never pass, go to standard error and do not change the
exit code.`,
		Examples: []cli.Example{
			{Description: "A folder", Line: "muster validate /etc/muster.d"},
			{Description: "A file whose name does not tell its format", Line: "muster validate -config-format=hcl agent.conf"},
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
	flags.BoolVar(&r.quiet, "quiet", false, "Say nothing if the configuration is valid.")
	flags.BoolVar(&r.strict, "strict", false, "Validate for this host and user: missing or unreadable TLS files are errors. Exit with status 2 if the configuration is invalid.")
	flags.StringVar(&r.format, "config-format", "", "The `format` of all files, hcl or json, whatever their names.")
}

// wholeAdvice is said of files without what every agent needs, which probably are
// only a part of what one reads.
const wholeAdvice = `What is named is checked as all that an agent reads. Files that only define
services or checks are checked together with the others: name the whole folder.
`

func (r *validateRunner) Run(streams cli.Streams, paths []string) error {
	warnings, err := r.validate(paths)
	if err != nil {
		fmt.Fprintf(streams.Err, "Config validation failed: %v\n", err)
		if strings.Contains(err.Error(), "data_dir must be set") {
			fmt.Fprint(streams.Err, wholeAdvice)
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

// exitInvalidConfig is the exit status of a failed validation with -strict. The systemd unit
// treats status 1 as success, because a server exits with it on SIGTERM.
const exitInvalidConfig = 2

func (r *validateRunner) validate(paths []string) (warnings []string, err error) {
	if !r.strict {
		return config.Validate(paths, r.format)
	}
	loaded, err := config.Load(config.Sources{Files: paths, Format: r.format})
	if err != nil {
		return nil, err
	}
	return loaded.Warnings, nil
}

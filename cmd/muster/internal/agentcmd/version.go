package agentcmd

import (
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/muster-sd/muster/agent/version"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func versionCommand() *cli.Command {
	return &cli.Command{
		Name:    "version",
		Summary: "Print the version of Muster and the version it is compatible with",
		Details: `With -format=json, Version is the compatibility level, because that is what
clients and scripts look for there; MusterVersion is Muster's own. Called consul,
by a link for instance, the command tells that level first in text as well.`,
		Examples: []cli.Example{
			{Description: "For people", Line: "muster version"},
			{Description: "For scripts", Line: "muster version -format=json"},
		},
		New: func() cli.Runner { return &versionRunner{} },
	}
}

type versionRunner struct{ format cli.Format }

func (r *versionRunner) Define(flags *flag.FlagSet) {
	r.format.Define(flags)
}

// versionFacts is the answer as JSON. The protocol versions are those of the
// remote calls that clients may know by number.
type versionFacts struct {
	Version       string
	Revision      string
	Prerelease    string
	BuildDate     time.Time
	RPC           protocolRange
	MusterVersion string
}

type protocolRange struct{ Default, Min, Max int }

func (r *versionRunner) Run(streams cli.Streams, _ []string) error {
	facts := versionFacts{
		Version:       version.Consul,
		Revision:      version.Revision(),
		BuildDate:     version.Date(),
		RPC:           protocolRange{Default: 2, Min: 2, Max: 3},
		MusterVersion: version.Muster,
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, facts)
	}
	facts.print(streams.Out, streams.AsConsul)
	return nil
}

// print writes the facts for people. Scripts that install Consul compare the first
// line, so it tells the compatibility level where they ask for that program.
func (f versionFacts) print(w io.Writer, asConsul bool) {
	if asConsul {
		fmt.Fprintf(w, "Consul v%s\nMuster v%s\n", f.Version, f.MusterVersion)
	} else {
		fmt.Fprintf(w, "Muster v%s\n", f.MusterVersion)
		fmt.Fprintf(w, "Compatible with Consul v%s (HTTP API, DNS, configuration, command line)\n", f.Version)
	}
	fmt.Fprintf(w, "Revision %s\n", f.Revision)
	if !f.BuildDate.IsZero() {
		fmt.Fprintf(w, "Build Date %s\n", f.BuildDate.Format(time.RFC3339))
	}
}

package agentcmd

import (
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/version"
)

func versionCommand() *cli.Command {
	return &cli.Command{
		Name:    "version",
		Summary: "Print the Muster version and the compatible Consul version",
		Details: `With -format=json, the Version field is the Consul version that Muster is compatible
with, because Consul clients and scripts expect a Consul version there. The MusterVersion
field is Muster's own version. If the binary is invoked as consul, the text output also
starts with the Consul version.`,
		Examples: []cli.Example{
			{Description: "Print the version", Line: "muster version"},
			{Description: "Print JSON", Line: "muster version -format=json"},
		},
		New: func() cli.Runner { return &versionRunner{} },
	}
}

type versionRunner struct{ format cli.Format }

func (r *versionRunner) Define(flags *flag.FlagSet) {
	r.format.Define(flags)
}

// versionInfo is the JSON output. RPC holds the protocol versions that Consul clients expect.
type versionInfo struct {
	Version       string
	Revision      string
	Prerelease    string
	BuildDate     time.Time
	RPC           protocolRange
	MusterVersion string
}

type protocolRange struct{ Default, Min, Max int }

func (r *versionRunner) Run(streams cli.Streams, _ []string) error {
	facts := versionInfo{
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

// print writes the text output. If asConsul is set, the first line has the Consul version, because
// scripts that install Consul check that line.
func (f versionInfo) print(w io.Writer, asConsul bool) {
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

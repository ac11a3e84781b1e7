package clustercmd

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// Exit codes of the doctor command, as monitoring plugins use them.
const (
	doctorWarnings cli.ExitStatus = 1
	doctorErrors   cli.ExitStatus = 2
)

func doctorCommand() *cli.Command {
	return &cli.Command{
		Name:    "doctor",
		Summary: "Examine the datacenter and list its faults",
		Details: `Has all agents test their network links, disks, configuration, certificates, tokens and
backups, compares their settings, and checks quorum and services. It works without a
leader, and lists what it could not check. If the agent does not respond, it tries the
other addresses in MUSTER_HTTP_FALLBACK_ADDRS.

Exits with 0 if it finds nothing or only notes, 1 for warnings or an incomplete examination,
and 2 for errors or if the examination fails. The token needs operator:read, and read
access to the agents, nodes and services.`,
		Examples: []cli.Example{
			{Description: "Examine the local datacenter", Line: "muster doctor"},
			{Description: "List the findings for a script", Line: "muster doctor -format=json"},
		},
		FailureCode: int(doctorErrors),
		New:         func() cli.Runner { return &doctorRunner{} },
	}
}

type doctorRunner struct {
	connection cli.Connection
	format     cli.Format
}

func (r *doctorRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	r.format.Define(flags)
}

func (r *doctorRunner) Run(streams cli.Streams, _ []string) error {
	d, err := r.examine()
	switch {
	case err != nil:
	case r.format == cli.FormatJSON:
		err = cli.PrintJSON(streams.Out, d)
	default:
		var text bytes.Buffer
		printDiagnosis(&text, &d)
		_, err = text.WriteTo(streams.Out) // a failure must not pass for a warning
		if len(d.Notes) > 0 && len(d.Findings) == 0 {
			fmt.Fprintln(streams.Err, "The notes below may describe faults.")
		}
		for _, n := range d.Notes {
			fmt.Fprintf(streams.Err, "\nNOTE [%s] %s\n", cli.Printable(n.Check), cli.Printable(n.Text))
		}
	}
	switch {
	case err != nil:
		return err
	case countErrors(d.Findings) > 0:
		return doctorErrors
	case len(d.Findings)+len(d.Unchecked) > 0:
		return doctorWarnings
	}
	return nil
}

func countErrors(findings []client.Finding) (n int) {
	for _, f := range findings {
		if f.Severity == "error" {
			n++
		}
	}
	return n
}

func printDiagnosis(out io.Writer, d *client.Diagnosis) {
	for _, f := range d.Findings {
		fmt.Fprintf(out, "%s [%s] %s\n    %s\n", strings.ToUpper(cli.Printable(f.Severity)), cli.Printable(f.Check),
			cli.Printable(f.Summary), cli.Printable(f.Fix))
		if f.RunOn != "" {
			fmt.Fprintf(out, "    Run on %s:\n", cli.Printable(f.RunOn))
		}
		fmt.Fprintf(out, "    $ %s\n\n", cli.Printable(f.Command))
	}
	for _, u := range d.Unchecked {
		fmt.Fprintf(out, "NOT CHECKED [%s] %s\n\n", cli.Printable(u.Check), cli.Printable(u.Reason))
	}
	switch {
	case len(d.Findings)+len(d.Unchecked)+len(d.Notes) == 0:
		fmt.Fprintf(out, "No problems found in datacenter %s.\n", d.Datacenter)
	case len(d.Findings)+len(d.Unchecked) == 0:
		fmt.Fprintf(out, "Datacenter %s: errors: 0, warnings: 0, notes: %d\n", d.Datacenter, len(d.Notes))
	default:
		fmt.Fprintf(out, "Datacenter %s: errors: %d, warnings: %d, not checked: %d\n", d.Datacenter, countErrors(d.Findings), len(d.Findings)-countErrors(d.Findings), len(d.Unchecked))
	}
}

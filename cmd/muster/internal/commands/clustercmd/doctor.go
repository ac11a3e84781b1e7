package clustercmd

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/wording"
)

// Exit codes of the doctor command, which follow the convention of monitoring plugins.
const (
	doctorWarnings cli.ExitStatus = 1
	doctorErrors   cli.ExitStatus = 2
)

// doctorNames is the maximum number of hosts, and of services, that are printed for one cause. A
// cause is a group of related findings.
const doctorNames = 12

// doctorCauses is the maximum number of causes of the same kind that are printed.
const doctorCauses = 10

func doctorCommand() *cli.Command {
	return &cli.Command{
		Name:    "doctor",
		Summary: "Diagnose problems in the datacenter",
		Details: `Asks every agent to test its network links, disks, configuration, certificates, tokens
and backups. The command also compares the agents' settings, and checks the quorum and
the services. It works without a leader, and lists what it could not check. If the agent
that the command connects to does not respond, the command tries the other addresses in
MUSTER_HTTP_FALLBACK_ADDRS.

The findings are grouped by cause, with the most harmful cause first. Each entry names
the affected hosts and the kind of finding, such as gossip-unencrypted. If you pass a
kind to -skip, its findings are counted but not listed, and do not affect the exit code.

Exits with 0 if there are no findings, or only informational notes. Exits with 1 if there
are warnings, or if something could not be checked. Exits with 2 if there are errors, or
if the examination as a whole fails. The token needs operator:read, and read access to
the agents, nodes and services.`,
		Examples: []cli.Example{
			{Description: "Examine the local datacenter", Line: "muster doctor"},
			{Description: "Accept unencrypted gossip", Line: "muster doctor -skip=gossip-unencrypted"},
			{Description: "List the findings for a script", Line: "muster doctor -format=json"},
		},
		FailureCode: int(doctorErrors),
		New:         func() cli.Runner { return &doctorRunner{} },
	}
}

type doctorRunner struct {
	connection cli.Connection
	format     cli.Format
	skip       cli.ListFlag
}

func (r *doctorRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	r.format.Define(flags)
	flags.Var(&r.skip, "skip", "Omit the findings of this `kind`, such as gossip-unencrypted. Repeat the flag, or separate kinds with commas.")
}

func (r *doctorRunner) Run(streams cli.Streams, _ []string) error {
	began := time.Now()
	end := streams.Progress(func() string {
		return fmt.Sprintf("Waiting for the agents to test themselves (%v of at most %v)", time.Since(began).Round(time.Second), doctorTimeout.Round(time.Second))
	})
	d, err := r.examine()
	end()
	switch {
	case err != nil:
	case r.format == cli.FormatJSON:
		err = cli.PrintJSON(streams.Out, d)
	default:
		var text bytes.Buffer
		printDiagnosis(&text, &d)
		_, err = text.WriteTo(streams.Out) // a failed write must exit with 2, because 1 means warnings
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
	case countErrors(d.Causes) > 0:
		return doctorErrors
	case len(d.Findings)+len(d.Unchecked) > 0:
		return doctorWarnings
	}
	return nil
}

func countErrors(causes []client.FindingGroup) (n int) {
	for _, c := range causes {
		if c.Severity == "error" {
			n++
		}
	}
	return n
}

func printDiagnosis(out io.Writer, d *client.Diagnosis) {
	counts := map[[2]string]int{}
	for _, c := range d.Causes {
		kind := [2]string{c.Check, c.Kind}
		counts[kind]++
		if counts[kind] <= doctorCauses {
			printCause(out, c)
		} else if counts[kind] == doctorCauses+1 {
			fmt.Fprintf(out, "More causes of the kind %s are omitted; -format=json lists them.\n\n", cli.Printable(cmp.Or(c.Kind, c.Check)))
		}
	}
	for _, u := range d.Unchecked {
		fmt.Fprintf(out, "NOT CHECKED [%s] %s\n\n", cli.Printable(u.Check), cli.Printable(u.Reason))
	}
	skipped := 0
	for _, n := range d.Skipped {
		skipped += n
	}
	switch failures := countErrors(d.Causes); {
	case len(d.Causes)+len(d.Unchecked)+len(d.Notes)+skipped == 0:
		fmt.Fprintf(out, "No problems found in datacenter %s.\n", d.Datacenter)
		return
	case len(d.Causes)+len(d.Unchecked) == 0:
		fmt.Fprintf(out, "Datacenter %s: errors: 0, warnings: 0, notes: %d", d.Datacenter, len(d.Notes))
	default:
		fmt.Fprintf(out, "Datacenter %s: errors: %d, warnings: %d, not checked: %d", d.Datacenter, failures, len(d.Causes)-failures, len(d.Unchecked))
	}
	if d.Skipped != nil {
		fmt.Fprintf(out, ", skipped findings: %d", skipped)
	}
	fmt.Fprintln(out)
}

func printCause(out io.Writer, c client.FindingGroup) {
	line := func(prefix, text string) { fmt.Fprintf(out, "    %s%s\n", prefix, cli.Printable(text)) }
	fmt.Fprintf(out, "%s [%s] %s\n", strings.ToUpper(cli.Printable(c.Severity)), cli.Printable(c.Check), cli.Printable(c.Summary))
	for _, text := range c.Details {
		line("- ", text)
	}
	if len(c.Nodes) > 1 || (len(c.Nodes) == 1 && !strings.Contains(c.Summary, c.Nodes[0])) {
		line("Hosts: ", wording.List(c.Nodes, doctorNames))
	}
	if len(c.Services) > 1 || (len(c.Services) == 1 && !strings.Contains(c.Summary, c.Services[0])) {
		line("Services: ", wording.List(c.Services, doctorNames))
	}
	line("", c.Fix)
	if c.RunOn != "" {
		line("Run on ", c.RunOn+":")
	}
	line("$ ", c.Command)
	if c.Kind != "" {
		line("Kind: ", c.Kind)
	}
	fmt.Fprintln(out)
}

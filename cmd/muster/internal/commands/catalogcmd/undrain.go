package catalogcmd

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/shell"
)

func undrainCommand() *cli.Command {
	return &cli.Command{
		Name:      "undrain",
		Summary:   "Return a drained host or instance to service discovery",
		Arguments: "[SERVICE]",
		MaxArgs:   1,
		Details: `Select the node or instance as for "muster drain", with -node, -id and SERVICE. The node
or instance need not be registered. Ending the drain of a node does not end any drains
that were started separately for instances on that node.

With -wait, the command ends the drain only once the node or instance is registered, has
no critical check, and has passed its checks since the command began. The agent runs
network checks, such as HTTP and TCP checks, immediately instead of at their next
interval. A check in the warning state is accepted, unless the command knows that the
check was passing or did not exist before the drain.

If the wait times out, the drain stays in place and the command exits with 2. With -wait,
the token also needs node:read and service:read.`,
		Examples: []cli.Example{
			{Description: "Return a host to service", Line: "muster undrain -node=app-1"},
			{Description: "Return one instance once it is healthy", Line: "muster undrain -wait=1m -id=web-1 web"},
		},
		New: func() cli.Runner { return &undrainRunner{} },
	}
}

type undrainRunner struct {
	drainSelector
	wait time.Duration
}

func (r *undrainRunner) Define(flags *flag.FlagSet) {
	r.drainSelector.Define(flags)
	flags.DurationVar(&r.wait, "wait", 0, "First wait up to this `duration` until the node or instance is healthy.")
}

func (r *undrainRunner) Run(streams cli.Streams, args []string) error {
	if r.wait < 0 {
		return fmt.Errorf("-wait must not be negative, got %v", r.wait)
	}
	if err := r.selectTarget(args); err != nil {
		return err
	}
	if r.wait > 0 {
		if err := r.awaitHealth(streams); err != nil {
			return err
		}
	}
	effect, err := r.agent.Undrain(context.Background(), r.target)
	switch {
	case err != nil:
		return explainFailure("end the drain of "+targetText(r.target), err)
	case r.format == cli.FormatJSON:
		err = cli.PrintJSON(streams.Out, effect)
	case effect.Changed:
		printDrainEffect(streams.Out, "Ended the drain of", effect)
	default:
		fmt.Fprintf(streams.Out, "There is no drain of %s.\n", targetText(effect.DrainTarget))
		if len(effect.Services) == 0 {
			printSuggestion(streams.Err, r.similarName())
		}
	}
	for _, s := range effect.Services {
		if s.Drained > 0 {
			fmt.Fprintf(streams.Err, "Warning: another drain or the traffic policy still excludes %d of the instances of %s; \"muster why\" shows the cause.\n",
				s.Drained, cli.Printable(s.Name))
		}
	}
	return err
}

// undrainLine returns the shell command that ends a drain once its target is healthy.
func undrainLine(t client.DrainTarget) string {
	line := "muster undrain -wait=1m -node=" + shell.Quote(t.Node)
	if t.ServiceID == "" {
		return line
	}
	return line + " -id=" + shell.Quote(t.ServiceID) + " " + shell.Operand(t.Service)
}

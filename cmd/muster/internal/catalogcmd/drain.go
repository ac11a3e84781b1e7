package catalogcmd

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

func drainCommand() *cli.Command {
	return &cli.Command{
		Name:      "drain",
		Summary:   "Take a host or an instance out of service discovery",
		Arguments: "[SERVICE]",
		MaxArgs:   1,
		Details: `With -node, drains all instances of a node, including those that register later. With -id
and SERVICE, drains one instance; add -node if several nodes have that ID. The drain lasts
until "muster undrain", even if the node or instance is deregistered meanwhile. It does not
change the service's traffic policy.

A node requires node:write, and an instance service:write.`,
		Examples: []cli.Example{
			{Description: "Drain a host", Line: `muster drain -node=app-1 -reason="new disk"`},
			{Description: "Drain one instance", Line: "muster drain -id=web-1 web"},
			{Description: "List the drains", Line: "muster drain -list"},
		},
		New: func() cli.Runner { return &drainRunner{} },
	}
}

func undrainCommand() *cli.Command {
	return &cli.Command{
		Name:      "undrain",
		Summary:   "End the drain of a host or an instance",
		Arguments: "[SERVICE]",
		MaxArgs:   1,
		Details: `Takes the selectors of "muster drain". The node or instance need not be registered. Ending
the drain of a node does not end those of single instances on it.`,
		Examples: []cli.Example{
			{Description: "Return a host to service", Line: "muster undrain -node=app-1"},
			{Description: "Return one instance to service", Line: "muster undrain -id=web-1 web"},
		},
		New: func() cli.Runner { return &undrainRunner{} },
	}
}

// drainSelector holds the flags that drain and undrain share.
type drainSelector struct {
	trafficClient
	target client.DrainTarget
	format cli.Format
}

func (s *drainSelector) Define(flags *flag.FlagSet) {
	s.trafficClient.Define(flags)
	flags.Func("node", "Select the node with this `name`.", nonEmpty(&s.target.Node))
	flags.Func("id", "Select the instance of SERVICE with this `ID`.", nonEmpty(&s.target.ServiceID))
	s.format.Define(flags)
}

// selectTarget completes the target from the arguments, and connects.
func (s *drainSelector) selectTarget(args []string) error {
	switch hasID := s.target.ServiceID != ""; {
	case hasID && (len(args) == 0 || args[0] == ""):
		return errors.New("-id requires the name of the service as the last argument")
	case hasID:
		s.target.Service = args[0]
	case len(args) > 0:
		return fmt.Errorf("select an instance of %q with -id, or a whole host with -node and no service", args[0])
	case s.target.Node == "":
		return errors.New(`select a host with -node=NAME, or an instance with -id=ID SERVICE; "muster drain -list" lists the drains`)
	}
	return s.connect()
}

func targetText(t client.DrainTarget) string { return health.DrainTarget(t).String() }

// drainError adds the remedy to the failure of a request.
func drainError(action string, err error) error {
	switch status, _ := errors.AsType[api.StatusError](err); {
	case status.Code == http.StatusNotFound:
		return fmt.Errorf("cannot %s: the agent must run Muster 0.7 or later", action)
	case status.Code == http.StatusConflict:
		return fmt.Errorf("cannot %s: %s; to drain it anyway, add -force", action, status.Body)
	case strings.Contains(status.Body, "needs a newer Muster"): // an earlier release gives this error no kind
		return fmt.Errorf("cannot %s: all servers must run Muster 0.7 or later", action)
	}
	return fmt.Errorf("cannot %s: %w", action, err)
}

type drainRunner struct {
	drainSelector
	reason              string
	force, dryRun, list bool
}

func (r *drainRunner) Define(flags *flag.FlagSet) {
	r.drainSelector.Define(flags)
	flags.StringVar(&r.reason, "reason", "", "A `text` that \"muster why\", \"muster doctor\" and the Web UI show.")
	flags.BoolVar(&r.force, "force", false, "Also take the last available instance of a service, or drain a node that is not in the catalog.")
	flags.BoolVar(&r.dryRun, "dry-run", false, "Show the effect without draining anything.")
	flags.BoolVar(&r.list, "list", false, "List the drains instead of starting one.")
}

func (r *drainRunner) Run(streams cli.Streams, args []string) error {
	if r.list {
		return r.printList(streams, args)
	}
	if err := r.selectTarget(args); err != nil {
		return err
	}
	send, verb := r.agent.Drain, "Drained"
	if r.dryRun {
		send, verb = r.agent.PreviewDrain, "Dry run: would drain"
	}
	effect, err := send(context.Background(), client.DrainRequest{DrainTarget: r.target, Reason: r.reason, Force: r.force})
	if err != nil {
		return drainError("drain "+targetText(r.target), err)
	}
	for _, s := range effect.Services {
		if s.Last {
			fmt.Fprintf(streams.Err, "Warning: this takes the last available instance of %s.\n", cli.Printable(s.Name))
		}
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, effect)
	}
	if !effect.Changed {
		verb = "Already drained:"
	}
	printDrainEffect(streams.Out, verb, effect)
	return nil
}

func printDrainEffect(out io.Writer, verb string, effect *client.DrainEffect) {
	fmt.Fprintf(out, "%s %s.\n", verb, targetText(effect.DrainTarget))
	if len(effect.Services) == 0 {
		fmt.Fprintln(out, "No registered instance is affected.")
		return
	}
	rows := [][]string{{"Service", "Affected", "Available afterwards"}}
	for _, s := range effect.Services {
		rows = append(rows, []string{cli.Printable(s.Name), strconv.Itoa(s.Selected), strconv.Itoa(s.Available)})
	}
	cli.PrintTable(out, rows, cli.TableGap)
}

func (r *drainRunner) printList(streams cli.Streams, args []string) error {
	if len(args) > 0 || r.target != (client.DrainTarget{}) || r.reason != "" || r.force || r.dryRun {
		return errors.New("-list cannot be combined with a selector, -reason, -force or -dry-run")
	}
	if err := r.connect(); err != nil {
		return err
	}
	drains, err := r.agent.Drains(context.Background())
	switch {
	case err != nil:
		return drainError("list the drains", err)
	case r.format == cli.FormatJSON:
		return cli.PrintJSON(streams.Out, drains)
	case len(drains) == 0:
		fmt.Fprintln(streams.Out, "Nothing is drained.")
	default:
		cli.PrintTable(streams.Out, drainRows(drains, time.Now()), cli.TableGap)
	}
	r.connection.HintFiltered(streams.Err, len(drains), "node:read and service:read")
	return nil
}

func drainRows(drains []client.DrainStatus, now time.Time) [][]string {
	rows := [][]string{{"Node", "Service", "ID", "Registered", "Age", "By", "Reason"}}
	for _, d := range drains {
		registered := "no"
		if d.Registered {
			registered = "yes"
		}
		row := []string{d.Node, d.Service, d.ServiceID, registered, span(now.Sub(d.Time)), d.Origin.Address + " via " + d.Origin.Node, d.Reason}
		for i := range row {
			row[i] = cli.Printable(cmp.Or(row[i], "-"))
		}
		rows = append(rows, row)
	}
	return rows
}

type undrainRunner struct{ drainSelector }

func (r *undrainRunner) Run(streams cli.Streams, args []string) error {
	if err := r.selectTarget(args); err != nil {
		return err
	}
	effect, err := r.agent.Undrain(context.Background(), r.target)
	switch {
	case err != nil:
		return drainError("end the drain of "+targetText(r.target), err)
	case r.format == cli.FormatJSON:
		err = cli.PrintJSON(streams.Out, effect)
	case effect.Changed:
		printDrainEffect(streams.Out, "Ended the drain of", effect)
	default:
		fmt.Fprintf(streams.Out, "There is no drain of %s.\n", targetText(effect.DrainTarget))
	}
	for _, s := range effect.Services {
		if s.Drained > 0 {
			fmt.Fprintf(streams.Err, "Warning: another drain or the traffic policy still excludes %d of the instances of %s; \"muster why\" shows the cause.\n", s.Drained, cli.Printable(s.Name))
		}
	}
	return err
}

// undrainLine returns the shell command that ends a drain.
func undrainLine(t client.DrainTarget) string {
	line := "muster undrain -node=" + cli.QuoteForShell(t.Node)
	if t.ServiceID == "" {
		return line
	}
	line += " -id=" + cli.QuoteForShell(t.ServiceID)
	if strings.HasPrefix(t.Service, "-") {
		line += " --"
	}
	return line + " " + cli.QuoteForShell(t.Service)
}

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
	"github.com/muster-sd/muster/catalog/bridge"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

func drainCommand() *cli.Command {
	return &cli.Command{
		Name:      "drain",
		Summary:   "Take a host or an instance out of service discovery",
		Arguments: "[SERVICE]",
		MaxArgs:   1,
		Details: `With -node, drains all instances of a node, including those that register later. With
-id, drains one instance; add SERVICE or -node if several instances have that ID. The
drain lasts until "muster undrain", even if the node or instance is deregistered
meanwhile. It does not change the service's traffic policy.

Draining the last passing instance of a service requires -force, even if the service
still has instances in the warning state. Draining the last instance that has a
particular tag is allowed, but the command prints a warning.

With -wait, the command exits with 0 once the clients of every affected service have
received an instance list without the drained instances. It exits with 2 if that does not
happen in time. Some kinds of clients, such as those that ignore health, may keep using a
drained instance even after a successful wait. The command names those kinds in its
result. See "muster consumers".

Draining a node requires node:write, and draining an instance requires service:write. If
the token lacks service:read on an affected service, the output shows a pseudonym instead
of the service's name. With -wait, the output names a service's clients only if the token
has service:write on that service.`,
		Examples: []cli.Example{
			{Description: "Drain a host", Line: `muster drain -node=app-1 -reason="new disk"`},
			{Description: "Drain one instance, and wait until it can be stopped", Line: "muster drain -wait=1m -id=web-1 web"},
			{Description: "List the drains", Line: "muster drain -list"},
		},
		New: func() cli.Runner { return &drainRunner{} },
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
	flags.Func("id", "Select the instance with this `ID`.", nonEmpty(&s.target.ServiceID))
	s.format.Define(flags)
}

// selectTarget validates the flags and arguments that select a node or an instance, completes
// s.target from them, and creates the client for the agent.
func (s *drainSelector) selectTarget(args []string) error {
	switch hasID := s.target.ServiceID != ""; {
	case hasID && len(args) == 0:
		if err := s.connect(); err != nil {
			return err
		}
		return s.findService()
	case hasID && args[0] == "":
		return errors.New("the name of the service must not be empty")
	case hasID:
		s.target.Service = args[0]
	case len(args) > 0:
		return fmt.Errorf("select an instance of %q with -id, or a whole host with -node and no service", args[0])
	case s.target.Node == "":
		return errors.New(`select a host with -node=NAME, or an instance with -id=ID; "muster drain -list" lists the drains`)
	}
	return s.connect()
}

func targetText(t client.DrainTarget) string { return health.DrainTarget(t).String() }

// explainFailure returns the error for a failed request about drains or consumers, with the remedy
// if one is known. action completes the phrase "cannot ...".
func explainFailure(action string, err error) error {
	switch status, _ := errors.AsType[api.StatusError](err); {
	case status.Code == http.StatusNotFound:
		return fmt.Errorf("cannot %s: the agent does not run Muster", action)
	case status.Code == http.StatusConflict:
		return fmt.Errorf("cannot %s: %s; to drain it anyway, add -force", action, status.Body)
	}
	return fmt.Errorf("cannot %s: %w", action, err)
}

type drainRunner struct {
	drainSelector
	waitFlags
	reason              string
	force, dryRun, list bool
}

func (r *drainRunner) Define(flags *flag.FlagSet) {
	r.drainSelector.Define(flags)
	r.waitFlags.define(flags)
	flags.StringVar(&r.reason, "reason", "", "A `text` that explains the drain. It is shown by \"muster why\", \"muster doctor\" and the Web UI.")
	flags.BoolVar(&r.force, "force", false, "Proceed even if this drains the last passing or last available instance of a service, or if the node is not in the catalog.")
	flags.BoolVar(&r.dryRun, "dry-run", false, "Show the effect without draining anything.")
	flags.BoolVar(&r.list, "list", false, "List the drains instead of starting one.")
}

func (r *drainRunner) Run(streams cli.Streams, args []string) error {
	if r.list {
		return r.printList(streams, args)
	}
	if r.dryRun && r.wait != 0 {
		return errors.New("-dry-run cannot be combined with -wait")
	}
	if err := cmp.Or(r.validate(), r.selectTarget(args)); err != nil {
		return err
	}
	send, verb := r.agent.Drain, "Drained"
	if r.dryRun {
		send, verb = r.agent.PreviewDrain, "Dry run: would drain"
	}
	effect, err := send(context.Background(), client.DrainRequest{DrainTarget: r.target, Reason: r.reason, Force: r.force})
	if err != nil {
		return explainFailure("drain "+targetText(r.target), err)
	}
	warnOfLosses(streams.Err, effect)
	if r.wait == 0 && r.isBridge(effect.Node) { // the result of a wait names these clients itself
		fmt.Fprintln(streams.Err, "Warning: a drain does not affect the clients that read a bridge's source directly. "+
			"Take the instances out of service in ZooKeeper, etcd or Kubernetes too.")
	}
	if !effect.Changed {
		verb = "Already drained:"
	}
	if r.format != cli.FormatJSON {
		printDrainEffect(streams.Out, verb, effect)
	}
	var waits []serviceWait
	if r.wait > 0 {
		if waits = r.awaitConsumers(streams, effect); len(waits) == 0 {
			fmt.Fprintln(streams.Err, `Warning: there is no service to wait for. If instances have just left the node, run "muster consumers -wait" for their services.`)
		}
	}
	if r.format == cli.FormatJSON {
		err = printDrainJSON(streams.Out, effect, waits)
	} else {
		printWaits(streams.Out, waits)
	}
	for _, w := range waits {
		if w.err == nil {
			warnOfConsumers(streams.Err, w.result)
		}
	}
	return cmp.Or(err, waitOutcome(streams.Err, waits, r.idle))
}

// isBridge reports whether a node holds the instances of a bridge. If the node cannot be read, its
// name decides.
func (r *drainRunner) isBridge(node string) bool {
	if !strings.HasPrefix(strings.ToLower(node), bridge.NodePrefix) {
		return false
	}
	var found api.CatalogNode
	err := getJSON(&r.connection, "/v1/catalog/node/"+node, &found)
	return err != nil || found.Node == nil || found.Node.Meta[bridge.NodeMeta] != ""
}

func warnOfLosses(stderr io.Writer, effect *client.DrainEffect) {
	for _, s := range effect.Services {
		if s.Last && s.Available > 0 {
			fmt.Fprintf(stderr, "Warning: this leaves only instances of %s with warnings, which ?passing omits.\n", cli.Printable(s.Name))
		} else if s.Last {
			fmt.Fprintf(stderr, "Warning: this takes the last available instance of %s.\n", cli.Printable(s.Name))
		}
		if s.OnlyCanaries {
			fmt.Fprintf(stderr, "Warning: this leaves only canaries of %s, which then get all its traffic.\n", cli.Printable(s.Name))
		}
	}
	for _, lost := range effect.LostTags {
		noun := "the tag"
		if len(lost.Tags) > 1 {
			noun = "each of the tags"
		}
		fmt.Fprintf(stderr, "Warning: this takes the last available instance of %s with %s %s.\n", cli.Printable(lost.Service), noun, cli.Printable(strings.Join(lost.Tags, ", ")))
	}
	for _, lost := range effect.LostPorts {
		for _, port := range lost.Ports {
			fmt.Fprintf(stderr, "Warning: this takes the last instance of %s that serves the named port %s.\n", cli.Printable(lost.Service), cli.Printable(port))
		}
	}
}

func printDrainJSON(out io.Writer, effect *client.DrainEffect, waits []serviceWait) error {
	var results []*client.Consumers
	for _, w := range waits {
		if w.err == nil {
			results = append(results, w.result)
		}
	}
	return cli.PrintJSON(out, struct {
		*client.DrainEffect
		Waits []*client.Consumers `json:",omitempty"`
	}{effect, results})
}

func printDrainEffect(out io.Writer, verb string, effect *client.DrainEffect) {
	fmt.Fprintf(out, "%s %s.\n", verb, targetText(effect.DrainTarget))
	if len(effect.Services) == 0 {
		fmt.Fprintln(out, "No registered instance is affected.")
		return
	}
	rows := [][]string{{"Service", "Affected", "Available afterwards"}}
	for _, s := range effect.Services {
		row := []string{cli.Printable(s.Name), strconv.Itoa(s.Selected), strconv.Itoa(s.Available)}
		if s.Redacted {
			row[1], row[2] = "-", "-"
		}
		rows = append(rows, row)
	}
	cli.PrintTable(out, rows, cli.TableGap)
}

func (r *drainRunner) printList(streams cli.Streams, args []string) error {
	if len(args) > 0 || r.target != (client.DrainTarget{}) || r.reason != "" || r.force || r.dryRun || r.wait != 0 {
		return errors.New("-list cannot be combined with a selector, -reason, -force, -dry-run or -wait")
	}
	if err := r.connect(); err != nil {
		return err
	}
	drains, err := r.agent.Drains(context.Background())
	switch {
	case err != nil:
		return explainFailure("list the drains", err)
	case r.format == cli.FormatJSON:
		return cli.PrintJSON(streams.Out, drains)
	case len(drains) == 0:
		fmt.Fprintln(streams.Out, "Nothing is drained.")
	default:
		cli.PrintTable(streams.Out, drainRows(drains, time.Now()), cli.TableGap)
	}
	r.connection.HintFiltered(streams.Err, len(drains), "node:read and service:read")
	r.noteOtherExclusions(streams.Err)
	return nil
}

func drainRows(drains []client.DrainStatus, now time.Time) [][]string {
	rows := [][]string{{"Node", "Service", "ID", "Registered", "Age", "By", "Reason"}}
	for _, d := range drains {
		registered := "no"
		if d.Registered {
			registered = "yes"
		}
		row := []string{d.Node, d.Service, d.ServiceID, registered, formatDuration(now.Sub(d.Time)), d.Origin.Address + " via " + d.Origin.Node, d.Reason}
		for i := range row {
			row[i] = cli.Printable(cmp.Or(row[i], "-"))
		}
		rows = append(rows, row)
	}
	return rows
}

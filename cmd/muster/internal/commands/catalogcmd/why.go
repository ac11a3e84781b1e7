package catalogcmd

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// exitUnknownService is the exit code for a service without instances or history.
const exitUnknownService = 2

func whyCommand() *cli.Command {
	return &cli.Command{
		Name:      "why",
		Summary:   "Explain why the instances of a service are available or unavailable",
		Arguments: "SERVICE|ID",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `For each unavailable instance, shows the responsible check with its output and last
status change, the origin of the registration, any scheduled removal, and recent changes.
Healthy instances are summarized, and so are large groups of instances that are
unavailable for the same reason. If no service has the given name, the command explains
the instances with that ID.

The command warns if the agent's DNS answers omit an available instance. It also reports
rejected registrations, and anything that keeps an agent from syncing its services to the
catalog, such as a deleted token. Reporting these problems for other hosts requires
operator:read. The command works without a leader.

Exits with 0 if at least one instance is available or held. An instance is held if the
servers have lost data and the agent still serves the instance from its cache. Exits with
2 if the service is unknown, and with 1 otherwise.`,
		Examples: []cli.Example{
			{Description: "Explain a service", Line: "muster why web"},
			{Description: "Explain one instance", Line: "muster why web-2"},
			{Description: "Explain the instances on one node", Line: "muster why -node=n1 web"},
			{Description: "Print JSON", Line: "muster why -format=json web"},
		},
		New: func() cli.Runner { return &whyRunner{now: time.Now} },
	}
}

type whyRunner struct {
	connection cli.Connection
	node       string
	id         string // set if the argument is the ID of an instance
	all        bool
	changes    int
	flags      *flag.FlagSet
	format     cli.Format
	now        func() time.Time
}

func (r *whyRunner) Define(flags *flag.FlagSet) {
	r.connection.UseNodeToken()
	r.connection.DefineServer(flags)
	flags.StringVar(&r.node, "node", "", "Show only instances on the node with this `name`.")
	flags.BoolVar(&r.all, "all", false, "List each instance instead of summaries.")
	flags.IntVar(&r.changes, "changes", shownChanges, "The `count` of changes to show for each instance. Without this flag, only the latest change of an available instance is shown.")
	r.flags = flags
	r.format.Define(flags)
}

func failsOpen(in *client.Instance) bool { return in.Traffic != nil && in.Traffic.FailOpen }

// isUrgentRemoval reports whether a scheduled removal should be printed even if the instance is
// available.
func isUrgentRemoval(r client.Removal) bool { return r.At != nil || r.Frozen }

func (r *whyRunner) Run(streams cli.Streams, args []string) error {
	if r.changes < 0 {
		return fmt.Errorf("-changes must not be negative, got %d", r.changes)
	}
	agent, err := r.connection.Muster()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	examined := examine(ctx, agent)
	response, err := agent.Why(ctx, args[0])
	r.connection.HintIfFiltered(streams.Err, instancePermissions)
	status, _ := errors.AsType[api.StatusError](err)
	switch {
	case isUnknownService(err):
		unsynced := r.unsynced(examined(), &client.Explanation{Service: args[0]})
		r.id = args[0]
		// Use stale reads, so that the following search for an instance ID or a similar name also
		// works without a leader.
		r.connection.Stale = true
		if response, err = r.explainID(ctx, agent, r.id); err != nil {
			return fmt.Errorf("no service is named %q, and it cannot be explained as an instance ID: %w", r.id, err)
		}
		if response == nil {
			r.connection.HintTokenless(streams.Err, instancePermissions)
			defer examined().printDataLoss(streams.Err)
		}
		if response == nil && len(unsynced) > 0 {
			fmt.Fprintf(streams.Err, "%s: no instance is in the catalog.\n", cli.Printable(args[0]))
			printUnsynced(streams.Err, unsynced, examined().age(), r.all)
			return cli.ExitStatus(exitUnknownService)
		}
		if response == nil {
			fmt.Fprintf(streams.Err, "%s.\nNo current instance%s has this ID either. For a removed instance, name its service.\n",
				cli.Printable(status.Body), cli.Printable(onNode(r.node)))
			if gap := examined().gap(); gap != "" {
				fmt.Fprintln(streams.Err, cli.Printable(gap))
			}
			r.noteContainerFaults(streams.Err, examined(), nil)
			printSuggestion(streams.Err, similarService(&r.connection, args[0]))
			return cli.ExitStatus(exitUnknownService)
		}
	case err != nil:
		// Status 403 can also mean data loss, because servers that have lost their data no longer
		// know the token.
		if status.Code == http.StatusForbidden || status.Code >= http.StatusInternalServerError {
			printCache(streams.Err, &r.connection, args[0])
		}
		return fmt.Errorf("cannot explain the service %q: %w", args[0], err)
	}
	if len(response.Held) == 0 {
		defer examined().printDataLoss(streams.Err)
	}
	report := r.newReport(response)
	report.unsynced, report.age, report.gap = r.unsynced(examined(), response), examined().age(), examined().gap()
	switch {
	case r.format == cli.FormatJSON:
		err = r.printJSON(streams.Out, response, report.unsynced, examined())
	case report.empty() && r.id != "":
		fmt.Fprintf(streams.Err, "No service is named %q, and no instance with that ID is known%s.\n", r.id, cli.Printable(onNode(r.node)))
	case report.empty():
		reach := ""
		if response.History.Begins > 0 {
			reach = ": " + cli.Printable(response.History.Text)
		}
		fmt.Fprintf(streams.Err, "%s has no current or recently removed instance on node %q%s.\n", cli.Printable(response.Service), r.node, reach)
		printUnsynced(streams.Err, report.unsynced, report.age, r.all)
	default:
		report.now, report.changes = r.now(), r.changes
		report.changesGiven = cli.IsSet(r.flags, "changes")
		err = report.print(streams.Out)
		warnOfShares(streams, agent, response)
		r.noteContainerFaults(streams.Err, examined(), response.Instances)
	}
	switch {
	case err != nil:
		return err
	case report.unknown():
		return cli.ExitStatus(exitUnknownService)
	case response.Answering+len(response.Held) == 0:
		return cli.ExitStatus(cli.ExitFailed)
	}
	return nil
}

// warnOfShares prints the agent's warnings about clients that cannot follow the printed shares of
// traffic.
func warnOfShares(streams cli.Streams, agent *client.Client, response *client.Explanation) {
	if response.Answering <= 1 {
		return
	}
	if shares, err := agent.Shares(context.Background(), response.Service); err == nil {
		printRemarks(streams, nil, shares.Warnings)
	}
}

func (r *whyRunner) shows(node, id string) bool {
	return (r.node == "" || catalog.SameName(r.node, node)) && (r.id == "" || r.id == id)
}

// printJSON prints the explanation as JSON. It copies the selected instances from the agent's raw
// response, so that fields from newer releases are preserved.
func (r *whyRunner) printJSON(out io.Writer, a *client.Explanation, unsynced []client.Finding, e examination) error {
	var raw struct{ Instances, Removed []json.RawMessage }
	if err := json.Unmarshal(a.Raw, &raw); err != nil {
		return err
	}
	shown := func(texts []json.RawMessage, instances []client.Instance) []json.RawMessage {
		kept := []json.RawMessage{}
		for i, in := range instances {
			if r.shows(in.Node, in.ServiceID) {
				kept = append(kept, texts[i])
			}
		}
		return kept
	}
	var age *int
	if e.Diagnosis != nil && e.Diagnosis.Verdict != nil {
		age = &e.Diagnosis.Verdict.AgeSeconds
	}
	return cli.PrintJSON(out, struct {
		*client.Explanation
		Instances, Removed    []json.RawMessage
		Unsynced              []client.Finding `json:",omitempty"`
		ExaminationAgeSeconds *int             `json:",omitempty"`
		NotExamined           string           `json:",omitempty"`
	}{a, shown(raw.Instances, a.Instances), shown(raw.Removed, a.Removed), unsynced, age, e.gap()})
}

// newReport returns a report of the instances in a that -node and the instance ID select. It also
// modifies the other lists and the counts in a to cover only those instances.
func (r *whyRunner) newReport(a *client.Explanation) *whyReport {
	shown := func(instances []client.Instance) (kept []*client.Instance) {
		for i := range instances {
			if r.shows(instances[i].Node, instances[i].ServiceID) {
				kept = append(kept, &instances[i])
			}
		}
		return kept
	}
	report := &whyReport{response: a, node: r.node, id: r.id, all: r.all, registered: shown(a.Instances), removedInstances: shown(a.Removed)}
	a.LocalOnly = slices.DeleteFunc(a.LocalOnly, func(i client.LocalOnlyInstance) bool { return !r.shows(i.Node, i.ServiceID) })
	a.Held = slices.DeleteFunc(a.Held, func(i client.HeldInstance) bool { return !r.shows(i.Node, i.ServiceID) })
	a.Answering, a.Passing = 0, 0
	for _, in := range report.registered {
		if in.DNS.Configured.Answered {
			a.Answering++
		}
		if in.Passing.Answered {
			a.Passing++
		}
	}
	return report
}

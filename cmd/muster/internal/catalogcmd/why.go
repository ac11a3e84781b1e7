package catalogcmd

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// exitUnknownService is the exit code for a service without instances or history.
const exitUnknownService = 2

func whyCommand() *cli.Command {
	return &cli.Command{
		Name:      "why",
		Summary:   "Explain why the instances of a service are available or unavailable",
		Arguments: "SERVICE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `For each instance, shows whether DNS returns it, the responsible check with its output
and last status change, the origin of the registration, any scheduled removal, and
recent changes. Instances on the agent's own node include local check details, and are
shown even if the servers rejected their registration. The output states how far back
the server's history reaches.

Exits with 0 if at least one instance is available or held, with 2 if the service is
unknown, and with 1 otherwise.`,
		Examples: []cli.Example{
			{Description: "Explain all instances", Line: "muster why web"},
			{Description: "Explain the instances on one node, without a leader", Line: "muster why -node=n1 -stale web"},
			{Description: "Print JSON", Line: "muster why -format=json web"},
		},
		New: func() cli.Runner { return &whyRunner{now: time.Now} },
	}
}

type whyRunner struct {
	connection cli.Connection
	node       string
	changes    int
	format     cli.Format
	now        func() time.Time
}

func (r *whyRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.node, "node", "", "Show only instances on the node with this `name`.")
	flags.IntVar(&r.changes, "changes", shownChanges, "The `count` of changes to show for each instance.")
	r.format.Define(flags)
}

// whyResponse is the agent's response, with fields in the same order.
type whyResponse struct {
	Service     string
	Datacenter  string
	Agent       string
	OnlyPassing bool
	Answering   int
	Passing     int
	Instances   []json.RawMessage
	Removed     []json.RawMessage
	RemovedCut  bool
	History     whyHistory
	Zone        string              `json:",omitempty"`
	LocalOnly   []localOnlyInstance `json:",omitempty"`
	Bridges     []string            `json:",omitempty"`
	Stale       string              `json:",omitempty"`
	Held        []heldInstance      `json:",omitempty"`
}

// localOnlyInstance is registered with the agent, but is not in the catalog.
type localOnlyInstance struct {
	Node, ServiceID, Service string
	syncProblem
}

type syncProblem struct{ Cause, Fix string }

type whyHistory struct {
	Begins uint64
	Time   *time.Time
	Text   string
}

// whyInstance describes a registered or removed instance.
type whyInstance struct {
	Node, ServiceID, Address string
	Port                     int
	DNS                      struct {
		Default, Configured whyVerdict
		Remark              string
	}
	Passing whyVerdict
	XDS     string
	Share   float64
	Standby string
	Traffic *struct {
		FailOpen bool
		Text     string
	}
	Checks     []*whyCheck
	Registered whyStep
	Removal    []whyRemoval
	Shared     bool
	Warnings   []string
	Changes    []*whyChange
	ChangesCut bool
	Local      *struct {
		Synced, Refused bool
		Rejection       *syncProblem
		Flaps           int
		FlapWindow      string
		Checks          []*whyLocalCheck
	}
}

func (in *whyInstance) failsOpen() bool { return in.Traffic != nil && in.Traffic.FailOpen }

type whyRemoval struct {
	At     *time.Time
	Text   string
	Frozen bool
}

// urgent reports whether the removal is shown for an available instance too.
func (r whyRemoval) urgent() bool { return r.At != nil || r.Frozen }

type whyVerdict struct {
	Answered bool
	Weight   int
	Checks   []string
}

type whyCheck struct {
	CheckID, Name, Scope, Status, Output, Notes, Type, ReportedBy string
	RunBy                                                         string
	DefinitionOnly                                                bool
	Turned, Written                                               whyStep
}

type whyStep struct {
	Index   uint64
	Time    *time.Time
	Origin  *cli.Origin
	Unknown string
}

type whyChange struct {
	Index                            uint64
	Time                             time.Time
	Origin                           cli.Origin
	Kind, CheckID, CheckName, Output string
	Fields                           []struct{ Field, Before, After string }
}

type whyLocalCheck struct {
	CheckID, Kind, Status, Output string
	AliasNode, AliasService       string
	TTL, RemoveAfter              string
	LastRun, NextRun, OutputDue   *time.Time
	Flaps                         int
}

func (r *whyRunner) Run(streams cli.Streams, args []string) error {
	if r.changes < 0 {
		return fmt.Errorf("-changes must not be negative, got %d", r.changes)
	}
	response, err := r.fetch(args[0])
	var status api.StatusError
	switch {
	case errors.As(err, &status) && status.Code == http.StatusNotFound && strings.HasPrefix(status.Body, "No instance of the service"):
		fmt.Fprintf(streams.Err, "%s.\n", cli.Printable(status.Body))
		printSuggestion(streams.Err, similarService(&r.connection, args[0]))
		return cli.ExitStatus(exitUnknownService)
	case err != nil:
		if status.Code == http.StatusForbidden || status.Code >= http.StatusInternalServerError { // new servers lack the token too
			printCache(streams.Err, &r.connection, args[0])
		}
		return fmt.Errorf("cannot explain the service %q: %w", args[0], err)
	}
	report, err := r.pick(response)
	if err != nil {
		return err
	}
	switch {
	case r.format == cli.FormatJSON:
		err = cli.PrintJSON(streams.Out, response)
	case report.empty():
		reach := ""
		if response.History.Begins > 0 {
			reach = ": " + cli.Printable(response.History.Text)
		}
		fmt.Fprintf(streams.Err, "%s has no current or recently removed instance on node %q%s.\n", cli.Printable(response.Service), r.node, reach)
	default:
		report.now, report.changes = r.now(), r.changes
		err = report.print(streams.Out)
		r.warnOfShares(streams, response)
	}
	switch {
	case err != nil:
		return err
	case report.empty():
		return cli.ExitStatus(exitUnknownService)
	case response.Answering+len(response.Held) == 0:
		return cli.ExitStatus(cli.ExitFailed)
	}
	return nil
}

// warnOfShares names the clients that cannot follow the printed shares. Older agents report neither.
func (r *whyRunner) warnOfShares(streams cli.Streams, response *whyResponse) {
	var shares serviceShares
	if response.Answering > 1 && getJSON(&r.connection, "/v1/shares/"+url.PathEscape(response.Service), &shares) == nil {
		for _, warning := range shares.Warnings {
			fmt.Fprintf(streams.Err, "Warning: %s\n", cli.Printable(warning))
		}
	}
}

// fetch queries an endpoint that the client library does not support.
func (r *whyRunner) fetch(service string) (*whyResponse, error) {
	body, err := r.connection.Open(context.Background(), "/v1/catalog/why/"+url.PathEscape(service), url.Values{})
	if err != nil {
		return nil, err
	}
	defer body.Close()
	text, err := cli.ReadLimited(body, cli.MaxData)
	if err != nil {
		return nil, err
	}
	var response whyResponse
	if err := json.Unmarshal(text, &response); err != nil {
		return nil, fmt.Errorf("cannot decode the response: %w", err)
	}
	return &response, nil
}

// pick decodes the instances and filters the response by -node.
func (r *whyRunner) pick(a *whyResponse) (*whyReport, error) {
	report := &whyReport{response: a, node: r.node}
	for _, list := range []struct {
		raw  *[]json.RawMessage
		read *[]*whyInstance
	}{{&a.Instances, &report.registered}, {&a.Removed, &report.gone}} {
		kept := []json.RawMessage{}
		for _, text := range *list.raw {
			var in whyInstance
			if err := json.Unmarshal(text, &in); err != nil {
				return nil, fmt.Errorf("cannot decode the response: %w", err)
			}
			if r.node == "" || catalog.SameName(r.node, in.Node) {
				kept = append(kept, text)
				*list.read = append(*list.read, &in)
			}
		}
		*list.raw = kept
	}
	if r.node != "" && !catalog.SameName(r.node, a.Agent) {
		a.LocalOnly = nil
	}
	a.Held = slices.DeleteFunc(a.Held, func(i heldInstance) bool { return r.node != "" && !catalog.SameName(r.node, i.Node) })
	a.Answering, a.Passing = 0, 0
	for _, in := range report.registered {
		if in.DNS.Configured.Answered {
			a.Answering++
		}
		if in.Passing.Answered {
			a.Passing++
		}
	}
	return report, nil
}

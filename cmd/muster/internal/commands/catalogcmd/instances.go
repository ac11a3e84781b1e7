package catalogcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/health"
)

func instancesCommand() *cli.Command {
	return &cli.Command{
		Name:      "instances",
		Summary:   "List the instances of a service",
		Arguments: "SERVICE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `The status is the worst status among the checks of the instance and of its node. An
instance that was taken out of service has the status "maintenance" or "drained". The
status "excluded" means that the service's traffic policy gives the instance weight 0.
The status "unknown" means that a client has given a check a status other than passing,
warning or critical. "muster why" shows that check.

The weight is the one that applies now, given the instance's status and the traffic
policy. It is 0 for an unavailable instance. If the policy has percentages, they are
converted to weights that are relative to the listed instances, so the numbers depend on
-tag, -passing and -filter. To see the shares of the traffic, use "muster traffic show".

If no instance matches or the service is unknown, the command prints a notice on standard
error and still exits with 0.`,
		Examples: []cli.Example{
			{Description: "Show where a service runs", Line: "muster catalog instances web"},
			{Description: "List the healthy instances that have a tag", Line: "muster catalog instances -passing -tag=v2 web"},
			{Description: "Select instances by their metadata", Line: "muster catalog instances -filter='Service.Meta.env == prod' web"},
		},
		New: func() cli.Runner { return &instancesRunner{} },
	}
}

type instancesRunner struct {
	connection cli.Connection
	tags       cli.ListFlag
	passing    bool
	filter     string
	format     cli.Format
}

// listedInstance is one entry in the response of /v1/health/service, including the fields that the
// client library lacks.
type listedInstance struct {
	api.ServiceEntry
	// Drained is true if a drain or a traffic policy excludes the instance. FailOpen is true if the
	// policy ignores failing checks, because too few instances of the service are healthy.
	Drained, FailOpen bool
}

func (r *instancesRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.Var(&r.tags, "tag", "List only instances with this `tag`. If the flag is repeated, an instance must have all the tags.")
	flags.BoolVar(&r.passing, "passing", false, "List only the instances that clients get when they ask the HTTP API for passing instances.")
	flags.StringVar(&r.filter, "filter", "", "A filter `expression`, @FILE to read it from a file, or - for standard input.")
	r.format.Define(flags)
}

func (r *instancesRunner) Run(streams cli.Streams, args []string) error {
	service := args[0]
	if service == "" {
		return errors.New("the name of the service is empty")
	}
	filter, err := cli.ReadData(r.filter, streams.In)
	if err != nil {
		return err
	}
	selectors := url.Values{}
	for _, tag := range r.tags {
		selectors.Add("tag", tag)
	}
	if r.passing {
		selectors.Set("passing", "true")
	}
	if len(filter) > 0 {
		selectors.Set("filter", string(filter))
	}
	hasSelectors := len(selectors) > 0
	instances, err := r.fetch(service, selectors)
	if err != nil {
		return err
	}
	registered := instances
	if len(instances) == 0 && hasSelectors {
		// No instance matches the selector flags. Ask again without them, to find out whether the
		// service exists at all.
		if registered, err = r.fetch(service, url.Values{}); err != nil {
			return err
		}
	}
	// Record now whether ACLs have filtered the instances. The search for a similar name below can
	// be filtered too, which would distort that record.
	var aclNotice strings.Builder
	r.connection.HintFiltered(&aclNotice, len(registered), instancePermissions)
	switch {
	case len(registered) == 0 && aclNotice.Len() > 0:
		fmt.Fprintf(streams.Err, "No instance of %q is visible.\n", service)
		printSuggestion(streams.Err, similarService(&r.connection, service))
	case len(registered) == 0:
		fmt.Fprintf(streams.Err, "The service %q is unknown: no instance of it was found.\n", service)
		printSuggestion(streams.Err, similarService(&r.connection, service))
	case len(instances) == 0:
		fmt.Fprintf(streams.Err, "No instance of %q matches. To list all its instances, omit -tag, -passing and -filter.\n", service)
	}
	fmt.Fprint(streams.Err, aclNotice.String())
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, cli.NonNil(instances))
	}
	if len(instances) == 0 {
		return nil
	}
	return printInstances(streams.Out, instances)
}

// fetch returns the instances of a service that the query parameters select. It does not decode
// them, because the client library's types would drop some of their fields from the JSON output.
func (r *instancesRunner) fetch(service string, parameters url.Values) ([]json.RawMessage, error) {
	config, err := r.connection.Config()
	if err != nil {
		return nil, err
	}
	if r.connection.Stale {
		parameters.Set("stale", "")
	}
	var instances []json.RawMessage
	err = r.connection.CallJSON(config, http.MethodGet, "/v1/health/service/"+url.PathEscape(service), parameters, nil, &instances)
	if err != nil {
		return nil, fmt.Errorf("cannot list the instances of %q: %w", service, err)
	}
	return instances, nil
}

func printInstances(w io.Writer, instances []json.RawMessage) error {
	rows := [][]string{{"Node", "ID", "Address", "Status", "Weight", "Tags", "Ports"}}
	hasPorts := false
	for _, raw := range instances {
		var in listedInstance
		if err := json.Unmarshal(raw, &in); err != nil {
			return fmt.Errorf("cannot decode the response: %w", err)
		}
		status, weight := in.statusAndWeight()
		rows = append(rows, []string{in.Node.Node, in.Service.ID, in.address(), status, strconv.Itoa(weight), strings.Join(in.Service.Tags, ","), portsText(in.Service.Ports)})
		hasPorts = hasPorts || len(in.Service.Ports) > 0
	}
	if !hasPorts {
		for i, row := range rows {
			rows[i] = row[:len(row)-1]
		}
	}
	cli.PrintTable(w, rows, cli.TableGap)
	return nil
}

// address returns the instance's socket path, or its address and port. An instance without an
// address of its own has the address of its node.
func (in *listedInstance) address() string {
	return cmp.Or(in.Service.SocketPath, hostPort(cmp.Or(in.Service.Address, in.Node.Address), in.Service.Port))
}

// statusAndWeight returns the instance's status, and the weight that applies with that status. The
// weight of an unavailable instance is 0.
func (in *listedInstance) statusAndWeight() (string, int) {
	entry := health.Entry{
		Service:    &catalog.Service{Weights: catalog.Weights(in.Service.Weights)},
		Reweighted: in.Drained,
		FailOpen:   in.FailOpen,
	}
	for _, check := range in.Checks {
		entry.Checks = append(entry.Checks, &health.Check{
			ID: check.CheckID, Name: check.Name, ServiceID: check.ServiceID, Type: check.Type, Status: health.Status(check.Status),
		})
	}
	weight, _ := entry.Weight(false)
	switch status := shownStatus(&entry); {
	case entry.HasDrain():
		return "drained", weight
	case slices.ContainsFunc(entry.Checks, func(c *health.Check) bool { return c.Type == health.TypeDrain }):
		return "excluded", weight
	// Test for maintenance mode only after the two cases for drains above, because the check that
	// marks a drain has the ID of a maintenance check.
	case in.Checks.AggregatedStatus() == api.HealthMaint:
		return api.HealthMaint, weight
	case in.FailOpen && status != string(health.Passing):
		return status + ", fails open", weight
	default:
		return status, weight
	}
}

// shownStatus returns the worst status of an instance's checks. The result is "unknown" if a check
// has an unknown status, and none is critical or has a warning.
func shownStatus(e *health.Entry) string {
	worst := e.Worst()
	if worst == health.Passing && slices.ContainsFunc(e.Checks, func(c *health.Check) bool { return !c.Status.Known() }) {
		return "unknown"
	}
	return string(worst)
}

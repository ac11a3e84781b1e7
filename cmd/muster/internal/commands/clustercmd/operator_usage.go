package clustercmd

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func usageCommand() *cli.Command {
	return &cli.Command{
		Name:     "usage",
		Summary:  "Report catalog usage",
		Examples: []cli.Example{{Description: "Count services and instances", Line: "muster operator usage instances"}},
		Children: []*cli.Command{{
			Name:    "instances",
			Summary: "Count services and their instances",
			Details: `Shows both billable and service mesh instances by default. "Billable" is Consul's term
for ordinary instances: all except the proxies and gateways of a service mesh, and the
built-in service "consul", which lists the servers.`,
			Examples: []cli.Example{
				{Description: "Count in the local datacenter", Line: "muster operator usage instances"},
				{Description: "Count in every datacenter", Line: "muster operator usage instances -all-datacenters"},
			},
			New: func() cli.Runner { return &usageRunner{} },
		}},
	}
}

type usageRunner struct {
	connection cli.Connection
	everywhere bool
	billable   bool
	connect    bool
	format     cli.Format
}

func (r *usageRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.everywhere, "all-datacenters", false, "Count in all datacenters.")
	flags.BoolVar(&r.billable, "billable", false, "Count billable instances only.")
	flags.BoolVar(&r.connect, "connect", false, "Count service mesh instances only.")
	r.format.Define(flags)
}

func (r *usageRunner) Run(streams cli.Streams, _ []string) error {
	usage, err := r.read()
	if err != nil {
		return fmt.Errorf("cannot count the instances: %w", err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, usage)
	}
	both := r.billable == r.connect
	if both || r.billable {
		r.printBillable(streams.Out, usage)
	}
	if both {
		fmt.Fprintln(streams.Out)
	}
	if both || r.connect {
		r.printConnect(streams.Out, usage)
	}
	return nil
}

// read returns the service counts by datacenter. For -all-datacenters it sends the request itself,
// because the client library has no option for that.
func (r *usageRunner) read() (map[string]api.ServiceUsage, error) {
	client, err := r.connection.Client()
	if err != nil {
		return nil, err
	}
	if !r.everywhere {
		found, _, err := client.Operator().Usage(r.connection.QueryOptions())
		if err != nil {
			return nil, err
		}
		return found.Usage, nil
	}
	var usage api.Usage
	err = r.connection.GetJSON("/v1/operator/usage", url.Values{"global": {""}}, &usage)
	return usage.Usage, err
}

func (r *usageRunner) printBillable(w io.Writer, usage map[string]api.ServiceUsage) {
	var services, billable int
	rows := [][]string{r.row("Datacenter", "Services", "Service instances")}
	for _, dc := range slices.Sorted(maps.Keys(usage)) {
		u := usage[dc]
		services, billable = services+u.Services, billable+u.BillableServiceInstances
		rows = append(rows, r.row(dc, strconv.Itoa(u.Services), strconv.Itoa(u.BillableServiceInstances)))
	}
	if r.everywhere {
		rows = append(rows, []string{}, []string{"Total", strconv.Itoa(services), strconv.Itoa(billable)})
	}
	fmt.Fprintf(w, "Billable Service Instances Total: %d\n", billable)
	cli.PrintTable(w, rows, cli.HelpGap)
}

func (r *usageRunner) printConnect(w io.Writer, usage map[string]api.ServiceUsage) {
	total := 0
	rows := [][]string{r.row("Datacenter", "Type", "Service instances")}
	for _, dc := range slices.Sorted(maps.Keys(usage)) {
		kinds := usage[dc].ConnectServiceInstances
		for _, kind := range slices.Sorted(maps.Keys(kinds)) {
			total += kinds[kind]
			rows = append(rows, r.row(dc, kind, strconv.Itoa(kinds[kind])))
		}
	}
	if r.everywhere {
		rows = append(rows, []string{}, []string{"Total", "", strconv.Itoa(total)})
	}
	fmt.Fprintf(w, "Connect Service Instances Total: %d\n", total)
	cli.PrintTable(w, rows, cli.HelpGap)
}

// row returns a row of a table. The column of the datacenter appears only with -all-datacenters.
func (r *usageRunner) row(datacenter string, cells ...string) []string {
	if r.everywhere {
		return append([]string{datacenter}, cells...)
	}
	return cells
}

package catalogcmd

import (
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// instancePermissions are the ACL permissions that a token needs to see a service instance.
const instancePermissions = "service:read and node:read"

func catalogCommand() *cli.Command {
	return &cli.Command{
		Name:     "catalog",
		Summary:  "List datacenters, nodes, services and instances",
		Children: []*cli.Command{datacentersCommand(), instancesCommand(), nodesCommand(), catalogServicesCommand()},
		Examples: []cli.Example{
			{Description: "List services with their tags", Line: "muster catalog services -tags"},
			{Description: "Show where a service runs", Line: "muster catalog instances web"},
		},
	}
}

func datacentersCommand() *cli.Command {
	return &cli.Command{
		Name:     "datacenters",
		Summary:  "List the known datacenters",
		Examples: []cli.Example{{Description: "Print the full list", Line: "muster catalog datacenters"}},
		New:      func() cli.Runner { return cli.WithClient(&datacentersRunner{}) },
	}
}

type datacentersRunner struct {
	cli.Connection
	format cli.Format
}

func (r *datacentersRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	r.format.Define(flags)
}

func (r *datacentersRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	datacenters, err := client.Catalog().Datacenters()
	if err != nil {
		return fmt.Errorf("cannot list the datacenters: %w", err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, datacenters)
	}
	for _, datacenter := range datacenters {
		fmt.Fprintln(streams.Out, datacenter)
	}
	return nil
}

func nodesCommand() *cli.Command {
	return &cli.Command{
		Name:    "nodes",
		Summary: "List the nodes in the catalog",
		Details: "If no node matches, the command prints a notice on standard error and still exits with 0.",
		Examples: []cli.Example{
			{Description: "Print the full list", Line: "muster catalog nodes"},
			{Description: "List the nodes that run a service", Line: "muster catalog nodes -service=web"},
			{Description: "Show details of the nodes in one rack", Line: "muster catalog nodes -detailed -node-meta=rack=r1"},
		},
		New: func() cli.Runner { return &nodesRunner{} },
	}
}

type nodesRunner struct {
	connection cli.Connection
	detailed   bool
	filter     string
	near       string
	nodeMeta   cli.MapFlag
	service    string
	format     cli.Format
}

func (r *nodesRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.detailed, "detailed", false, "Show full IDs, tagged addresses and metadata.")
	flags.StringVar(&r.filter, "filter", "", "A filter `expression`, @FILE to read it from a file, or - for standard input.")
	flags.StringVar(&r.near, "near", "", "Sort by round-trip time from this `node`. Use _agent for the local node.")
	flags.Var(&r.nodeMeta, "node-meta", "Filter by node metadata, as `key=value`. May be repeated.")
	flags.StringVar(&r.service, "service", "", "List only nodes that run the service with this `name`.")
	r.format.Define(flags)
}

func (r *nodesRunner) Run(streams cli.Streams, _ []string) error {
	filter, err := cli.ReadData(r.filter, streams.In)
	if err != nil {
		return err
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	query := r.connection.QueryOptions()
	query.Near, query.NodeMeta, query.Filter = r.near, r.nodeMeta, string(filter)
	nodes, err := r.nodes(client.Catalog(), query)
	if err != nil {
		return fmt.Errorf("cannot list the nodes: %w", err)
	}
	if len(nodes) == 0 {
		fmt.Fprintln(streams.Err, "No node matches.")
	}
	needs := "node:read"
	if r.service != "" {
		needs = instancePermissions
	}
	r.connection.HintFiltered(streams.Err, len(nodes), needs)
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, cli.NonNil(nodes))
	}
	if len(nodes) == 0 {
		return nil
	}
	rows := [][]string{{"Node", "ID", "Address", "DC"}}
	if r.detailed {
		rows[0] = append(rows[0], "TaggedAddresses", "Meta")
	}
	for _, node := range nodes {
		rows = append(rows, r.row(node))
	}
	cli.PrintTable(streams.Out, rows, cli.TableGap)
	return nil
}

// nodes returns all nodes, or the distinct nodes that run the service.
func (r *nodesRunner) nodes(catalog *api.Catalog, query *api.QueryOptions) ([]*api.Node, error) {
	if r.service == "" {
		nodes, _, err := catalog.Nodes(query)
		return nodes, err
	}
	instances, _, err := catalog.Service(r.service, "", query)
	if err != nil {
		return nil, err
	}
	var nodes []*api.Node
	seen := map[string]bool{}
	for _, instance := range instances {
		if seen[instance.Node] {
			continue
		}
		seen[instance.Node] = true
		nodes = append(nodes, &api.Node{
			ID:              instance.ID,
			Node:            instance.Node,
			Address:         instance.Address,
			Datacenter:      instance.Datacenter,
			TaggedAddresses: instance.TaggedAddresses,
			Meta:            instance.NodeMeta,
		})
	}
	return nodes, nil
}

func (r *nodesRunner) row(node *api.Node) []string {
	if r.detailed {
		return []string{
			node.Node, node.ID, node.Address, node.Datacenter,
			cli.JoinPairs(node.TaggedAddresses, ", "), cli.JoinPairs(node.Meta, ", "),
		}
	}
	group, _, _ := strings.Cut(node.ID, "-")
	return []string{node.Node, group, node.Address, node.Datacenter}
}

func catalogServicesCommand() *cli.Command {
	return &cli.Command{
		Name:    "services",
		Summary: "List the services in the catalog",
		Details: "If no service matches, the command prints a notice on standard error and still exits with 0.",
		Examples: []cli.Example{
			{Description: "List services with their tags", Line: "muster catalog services -tags"},
			{Description: "List the services on one node", Line: "muster catalog services -node=web-1"},
		},
		New: func() cli.Runner { return cli.WithClient(&catalogServicesRunner{}) },
	}
}

type catalogServicesRunner struct {
	cli.Connection
	node     string
	nodeMeta cli.MapFlag
	tags     bool
	format   cli.Format
}

func (r *catalogServicesRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	flags.StringVar(&r.node, "node", "", "List only services on the node with this `name` or ID.")
	flags.Var(&r.nodeMeta, "node-meta", "Filter by node metadata, as `key=value`. May be repeated.")
	flags.BoolVar(&r.tags, "tags", false, "Show the tags of each service.")
	r.format.Define(flags)
}

func (r *catalogServicesRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	query := r.QueryOptions()
	query.NodeMeta = r.nodeMeta
	services, err := r.services(client.Catalog(), query)
	if err != nil {
		return fmt.Errorf("cannot list the services: %w", err)
	}
	if len(services) == 0 {
		fmt.Fprintln(streams.Err, "No service matches.")
	}
	r.HintFiltered(streams.Err, len(services), instancePermissions)
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, services)
	}
	rows := make([][]string, 0, len(services))
	for name, tags := range services {
		row := []string{name}
		if r.tags {
			slices.Sort(tags)
			row = append(row, strings.Join(slices.Compact(tags), ","))
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b []string) int { return strings.Compare(a[0], b[0]) })
	cli.PrintTable(streams.Out, rows, cli.WideGap)
	return nil
}

// services returns the tags of each service by its name. With -node, it covers only the services of
// that node.
func (r *catalogServicesRunner) services(catalog *api.Catalog, query *api.QueryOptions) (map[string][]string, error) {
	if r.node == "" {
		services, _, err := catalog.Services(query)
		return services, err
	}
	services := map[string][]string{}
	node, _, err := catalog.Node(r.node, query)
	if err != nil || node == nil {
		return services, err
	}
	for _, service := range node.Services {
		services[service.Service] = append(cli.NonNil(services[service.Service]), service.Tags...)
	}
	return services, nil
}

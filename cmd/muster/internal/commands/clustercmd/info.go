package clustercmd

import (
	"flag"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func infoCommand() *cli.Command {
	return &cli.Command{
		Name:     "info",
		Summary:  "Show agent statistics",
		Examples: []cli.Example{{Description: "Show all statistics", Line: "muster info"}, {Description: "Check whether this server is the leader", Line: "muster info | grep 'leader ='"}},
		New:      func() cli.Runner { return cli.WithClient(&infoRunner{}) },
	}
}

type infoRunner struct {
	cli.Connection
	format cli.Format
}

func (r *infoRunner) Define(flags *flag.FlagSet) {
	r.Connection.Define(flags)
	r.format.Define(flags)
}

func (r *infoRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	self, err := client.Agent().Self()
	if err != nil {
		return fmt.Errorf("cannot query the agent: %w", err)
	}
	groups, ok := self["Stats"]
	if !ok {
		return fmt.Errorf("the agent at %s returned no statistics", r.ServerAddress())
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, groups)
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(streams.Out, "%s:\n", group)
		values, ok := groups[group].(map[string]any)
		if !ok {
			return fmt.Errorf("the statistics group %q is not a JSON object", group)
		}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			fmt.Fprintf(streams.Out, "\t%s = %v\n", key, values[key])
		}
	}
	return nil
}

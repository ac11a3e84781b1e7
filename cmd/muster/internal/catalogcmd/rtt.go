package catalogcmd

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func rttCommand() *cli.Command {
	return &cli.Command{
		Name:      "rtt",
		Summary:   "Estimate the round trip between two nodes",
		Arguments: "<node> [NODE]",
		MinArgs:   1,
		MaxArgs:   2,
		Details: `Agents measure round trips while they look after each other, so nothing is sent for
the estimate. Without a second node, the one of the agent that is asked counts.
Names with -wan are those of servers and their datacenters, as in n1.dc1.`,
		Examples: []cli.Example{{Description: "From this node to another", Line: "muster rtt n2"}, {"Between two others", "muster rtt n2 n3"}},
		New:      func() cli.Runner { return &rttRunner{} },
	}
}

type rttRunner struct {
	connection cli.Connection
	wan        bool
	format     cli.Format
}

func (r *rttRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.BoolVar(&r.wan, "wan", false, "Between servers, also of several datacenters.")
	r.format.Define(flags)
}

func (r *rttRunner) Run(streams cli.Streams, args []string) error {
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if len(args) == 1 {
		self, err := client.Agent().Self()
		if err != nil {
			return fmt.Errorf("cannot learn the name of the agent's node: %w", err)
		}
		own := fmt.Sprint(self["Config"]["NodeName"])
		if r.wan {
			own += "." + fmt.Sprint(self["Config"]["Datacenter"])
		}
		args = append(args, own)
	}
	known, err := r.coordinates(client.Coordinate())
	if err != nil {
		return fmt.Errorf("cannot learn where nodes stand: %w", err)
	}
	var at [2]api.CoordinateEntry
	for i, name := range args {
		found := slices.IndexFunc(known, func(c api.CoordinateEntry) bool { return strings.EqualFold(c.Node, name) })
		if found < 0 || known[found].Coord == nil {
			return fmt.Errorf("it is not known where the node %q stands: it does not exist, or has not measured any round trip yet", name)
		}
		at[i] = known[found]
	}
	if !at[0].Coord.IsCompatibleWith(at[1].Coord) {
		return fmt.Errorf("the coordinates of %q and %q cannot be compared", args[0], args[1])
	}
	pool := "LAN"
	if r.wan {
		pool = "WAN"
	}
	trip := float64(at[0].Coord.DistanceTo(at[1].Coord)) / float64(time.Millisecond)
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, map[string]any{"Nodes": args, "Milliseconds": trip, "Pool": pool})
	}
	fmt.Fprintf(streams.Out, "Estimated %s <-> %s rtt: %.3f ms (using %s coordinates)\n", args[0], args[1], trip, pool)
	return nil
}

// coordinates are those of nodes, or of servers by the names that they have for other
// datacenters.
func (r *rttRunner) coordinates(from *api.Coordinate) ([]api.CoordinateEntry, error) {
	var out []api.CoordinateEntry
	if !r.wan {
		nodes, _, err := from.Nodes(nil)
		for _, n := range nodes {
			out = append(out, *n)
		}
		return out, err
	}
	areas, err := from.Datacenters()
	for _, area := range areas {
		for _, c := range area.Coordinates {
			c.Node += "." + area.Datacenter
			out = append(out, c)
		}
	}
	return out, err
}

package catalogcmd

import (
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func rttCommand() *cli.Command {
	return &cli.Command{
		Name:      "rtt",
		Summary:   "Estimate the round-trip time between two nodes",
		Arguments: "NODE [NODE]",
		MinArgs:   1,
		MaxArgs:   2,
		Details: `The estimate uses network coordinates that agents derive from gossip; no probe is sent.
The second node defaults to the agent's node. With -wan, name servers as
NODE.DATACENTER, for example n1.dc1.`,
		Examples: []cli.Example{{Description: "From this node to another", Line: "muster rtt n2"}, {Description: "Between two other nodes", Line: "muster rtt n2 n3"}},
		New:      func() cli.Runner { return cli.WithClient(&rttRunner{}) },
	}
}

type rttRunner struct {
	cli.Connection
	wan    bool
	format cli.Format
}

func (r *rttRunner) Define(flags *flag.FlagSet) {
	r.Connection.Define(flags)
	flags.BoolVar(&r.wan, "wan", false, "Use the WAN coordinates of servers.")
	r.format.Define(flags)
}

func (r *rttRunner) Run(streams cli.Streams, client *api.Client, args []string) error {
	if len(args) == 1 {
		self, err := client.Agent().Self()
		if err != nil {
			return fmt.Errorf("cannot read the agent's node name: %w", err)
		}
		own := fmt.Sprint(self["Config"]["NodeName"])
		if r.wan {
			own += "." + fmt.Sprint(self["Config"]["Datacenter"])
		}
		args = append(args, own)
	}
	known, err := r.coordinates(client.Coordinate())
	if err != nil {
		return fmt.Errorf("cannot read the network coordinates: %w", err)
	}
	var at [2]api.CoordinateEntry
	for i, name := range args {
		found := slices.IndexFunc(known, func(c api.CoordinateEntry) bool { return catalog.SameName(c.Node, name) })
		if found < 0 || known[found].Coord == nil {
			return fmt.Errorf("no network coordinate for node %q: it does not exist or has not measured a round trip yet", name)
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

// coordinates returns the LAN coordinates of nodes, or the WAN coordinates of servers named
// NODE.DATACENTER.
func (r *rttRunner) coordinates(from *api.Coordinate) ([]api.CoordinateEntry, error) {
	var out []api.CoordinateEntry
	if !r.wan {
		nodes, _, err := from.Nodes(nil)
		if err == nil && len(nodes) == 0 {
			// A new cluster with a single server has not stored any LAN coordinate yet. Use the
			// coordinate that the server reports for its datacenter instead.
			areas, err := from.Datacenters()
			if len(areas) == 1 && len(areas[0].Coordinates) == 1 {
				out = areas[0].Coordinates
			}
			return out, err
		}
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

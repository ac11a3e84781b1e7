package clustercmd

import (
	"flag"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func joinCommand() *cli.Command {
	return &cli.Command{
		Name:      "join",
		Summary:   "Join the agent to a cluster",
		Arguments: "ADDRESS...",
		MinArgs:   1,
		MaxArgs:   -1,
		Details: `Each address is the IP address or host name of a member, with an optional gossip port.
All addresses are tried, and one success is enough. To join at every start, set
retry_join instead.

With ACLs, a client agent that has no server cannot validate tokens, and refuses this
command. Run the command on a server instead, with the client agent's address.

Clusters cannot be merged: the command fails if the agents belong to different clusters.
To move an agent, make it leave, and restart it with an empty data directory.
Keep a server's old directory: it may hold the only copy of its cluster's data.`,
		Examples: []cli.Example{
			{Description: "Join through either of two servers", Line: "muster join 10.0.0.1 10.0.0.2"},
			{Description: "Join an agent with a non-default gossip port", Line: "muster join 10.0.0.1:8401"},
			{Description: "Federate with another datacenter", Line: "muster join -wan 10.1.0.1"},
		},
		New: func() cli.Runner { return cli.WithClient(&joinRunner{}) },
	}
}

type joinRunner struct {
	cli.Connection
	wan bool
}

func (r *joinRunner) Define(flags *flag.FlagSet) {
	r.Connection.Define(flags)
	flags.BoolVar(&r.wan, "wan", false, "Federate with another datacenter through the WAN gossip port of one of its servers. The local agent must be a server.")
}

func (r *joinRunner) Run(streams cli.Streams, client *api.Client, addresses []string) error {
	for _, address := range addresses {
		if strings.HasPrefix(address, "-") {
			return fmt.Errorf("%q is neither an address nor a flag of this command", address)
		}
	}
	joined := 0
	for i, address := range addresses {
		if err := client.Agent().Join(address, r.wan); err != nil {
			// If the local agent is unreachable, the remaining addresses would fail too.
			if cli.IsUnreachable(err) || cli.IsTimeout(err) || (joined == 0 && i == len(addresses)-1) {
				return fmt.Errorf("cannot join %s: %w", address, err)
			}
			fmt.Fprintf(streams.Err, "Error: cannot join %s: %v\n", address, err)
			continue
		}
		joined++
	}
	fmt.Fprintf(streams.Out, "Successfully joined cluster by contacting %d nodes.\n", joined)
	return nil
}

func forceLeaveCommand() *cli.Command {
	return &cli.Command{
		Name:      "force-leave",
		Summary:   "Mark a failed member as left",
		Arguments: "NODE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Removes the node with its services and checks from the catalog, and removes a server
from the Raft configuration. A live member stays in the cluster; the command then prints
a warning and exits with 0. Run "muster leave" on that member instead. The command also
warns if a server's removal must wait, because the other voters have no quorum without it.`,
		Examples: []cli.Example{
			{Description: "Remove a permanently failed node", Line: "muster force-leave web-3"},
			{Description: "Also remove it from the member list", Line: "muster force-leave -prune web-3"},
		},
		New: func() cli.Runner { return cli.WithClient(&forceLeaveRunner{}) },
	}
}

type forceLeaveRunner struct {
	cli.Connection
	options api.ForceLeaveOpts
}

func (r *forceLeaveRunner) Define(flags *flag.FlagSet) {
	r.Connection.Define(flags)
	flags.BoolVar(&r.options.Prune, "prune", false, "Also remove the member from the member list immediately, even if it has already left.")
	flags.BoolVar(&r.options.WAN, "wan", false, "Affect only the WAN gossip pool. Name the node as NODE.DATACENTER.")
}

func (r *forceLeaveRunner) Run(streams cli.Streams, client *api.Client, args []string) error {
	var server string // the node ID, if the member is in the Raft configuration
	if !r.options.WAN {
		server = raftID(client, func(s *api.RaftServer) bool { return s.Node == args[0] })
	}
	if err := client.Agent().ForceLeaveOptions(args[0], r.options, nil); err != nil {
		return fmt.Errorf("cannot mark %q as left: %w", args[0], err)
	}
	// The agent reports success even if the member is still alive, so read the member list to find
	// out whether the request had an effect.
	members, err := client.Agent().Members(r.options.WAN)
	if err != nil {
		return nil
	}
	delay := "a few seconds"
	if r.options.WAN {
		delay = "about 40 seconds"
	}
	for _, m := range members {
		if m.Name == args[0] && statusName(m.Status) == "alive" {
			fmt.Fprintf(streams.Err, `Warning: %q at %s is alive and remains a member. Stop it, or run "muster leave" on it.
If it has just stopped, wait %s for failure detection and try again.
`, m.Name, net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port))), delay)
			return nil
		}
	}
	if server != "" {
		warnIfStillInRaft(streams.Err, client, args[0], server)
	}
	return nil
}

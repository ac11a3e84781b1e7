package clustercmd

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/wording"
)

func raftCommand() *cli.Command {
	return &cli.Command{
		Name:     "raft",
		Summary:  "Inspect and change the Raft configuration",
		Examples: []cli.Example{{Description: "List the Raft peers", Line: "muster operator raft list-peers"}},
		Children: []*cli.Command{
			{
				Name:    "list-peers",
				Summary: "List the Raft peers",
				Details: `The last two columns show each server's last known log index and its lag behind the
leader. Use -stale if the cluster has no leader. Servers that are down are listed as
followers and named in a warning.`,
				Examples: []cli.Example{
					{Description: "List the Raft peers and their replication lag", Line: "muster operator raft list-peers"},
					{Description: "List the peers when there is no leader", Line: "muster operator raft list-peers -stale"},
				},
				New: func() cli.Runner { return cli.WithClient(&listPeersRunner{}) },
			},
			recoverCommand(),
			{
				Name:    "remove-peer",
				Summary: "Remove a server from the Raft configuration",
				Details: `Use this for a permanently failed server that is still listed as a peer. A server that
is only temporarily down rejoins by itself. A running server that was removed must be
restarted before it can rejoin.`,
				Examples: []cli.Example{
					{Description: "Remove a peer by the ID shown by list-peers", Line: "muster operator raft remove-peer -id=f1bd9fd6-d17a-4d6e-b5ec-ab1c2e2b3a6c"},
					{Description: "Remove a peer by address", Line: "muster operator raft remove-peer -address=10.0.0.3:8300"},
				},
				New: func() cli.Runner { return &removePeerRunner{} },
			},
			{
				Name:    "transfer-leader",
				Summary: "Transfer leadership to another server",
				Details: `Without -id, the most up-to-date follower becomes the leader. Writes wait briefly during
the transfer.`,
				Examples: []cli.Example{{Description: "Transfer leadership before restarting the leader", Line: "muster operator raft transfer-leader"}},
				New:      func() cli.Runner { return cli.WithClient(&transferLeaderRunner{}) },
			},
		},
	}
}

// noServerAdvice is printed if a stale read fails because no server has responded.
const noServerAdvice = `No server responded to this agent. "muster members" lists the servers that it knows.
Start the servers, or query a running one with -http-addr.
If quorum is permanently lost, see "muster operator raft recover -h".
`

type listPeersRunner struct {
	cli.Connection
	format cli.Format
}

func (r *listPeersRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	r.format.Define(flags)
}

func (r *listPeersRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	known, err := client.Operator().RaftGetConfiguration(r.QueryOptions())
	if err != nil {
		err = fmt.Errorf("cannot list the servers: %w", err)
		// The default advice for this error explains how to elect a leader. That would mislead
		// here, because a stale read needs no leader.
		if r.QueryOptions().AllowStale && strings.Contains(err.Error(), cli.NoLeader) {
			return cli.WithAdvice(err, noServerAdvice)
		}
		return err
	}
	if r.format == cli.FormatJSON {
		err = cli.PrintJSON(streams.Out, known)
	} else {
		printPeers(streams.Out, known.Servers)
	}
	if gone := notAlive(client, string(r.Datacenter), known.Servers); len(gone) > 0 {
		fmt.Fprintf(streams.Err, "Warning: the agent reports that these servers are not alive: %s\n", strings.Join(gone, ", "))
	}
	return err
}

func printPeers(w io.Writer, servers []*api.RaftServer) {
	rows := [][]string{{"Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index", "Trails Leader By"}}
	for _, s := range servers {
		state := "follower"
		if s.Leader {
			state = "leader"
		}
		rows = append(rows, []string{s.Node, s.ID, s.Address, state, strconv.FormatBool(s.Voter), s.ProtocolVersion,
			strconv.FormatUint(s.LastIndex, 10), formatLag(s, servers)})
	}
	cli.PrintTable(w, rows, cli.TableGap)
}

// notAlive describes the Raft peers that are not live members of the gossip pool. The table of
// peers does not show this, because it lists such servers as followers. The result is empty for
// the peers of another datacenter, which are never members of the agent's pool.
func notAlive(client *api.Client, datacenter string, servers []*api.RaftServer) (gone []string) {
	members, err := client.Agent().Members(false)
	if err != nil {
		return nil
	}
	status := map[string]string{}
	for _, m := range members {
		if datacenter != "" && !strings.EqualFold(m.Tags["dc"], datacenter) {
			return nil
		}
		if id := m.Tags["id"]; status[id] != "alive" {
			status[id] = statusName(m.Status)
		}
	}
	for _, s := range servers {
		switch now, ok := status[s.ID]; {
		case !ok:
			gone = append(gone, fmt.Sprintf("%s (not a member)", s.ID))
		case now != "alive":
			gone = append(gone, fmt.Sprintf("%s (%s)", s.Node, now))
		}
	}
	return gone
}

// formatLag formats the number of log entries by which the server s lags behind the leader, or
// returns "unknown".
func formatLag(s *api.RaftServer, all []*api.RaftServer) string {
	if s.Leader {
		return "-"
	}
	i := slices.IndexFunc(all, func(other *api.RaftServer) bool { return other.Leader })
	// A follower that serves a stale read does not know the indexes of other servers.
	if i < 0 || all[i].LastIndex == 0 {
		return "unknown"
	}
	behind := all[i].LastIndex - min(s.LastIndex, all[i].LastIndex)
	return wording.Count(int(behind), "commit", "commits")
}

// describeVoters lists the voters for an error message.
func describeVoters(client *api.Client, q *api.QueryOptions) string {
	known, err := client.Operator().RaftGetConfiguration(q)
	if err != nil {
		return fmt.Sprintf("Cannot list the voters either: %v", err)
	}
	var voters []string
	for _, s := range known.Servers {
		if s.Voter {
			voters = append(voters, fmt.Sprintf("%s (%s)", s.ID, s.Node))
		}
	}
	return "The voters are " + strings.Join(voters, ", ")
}

type removePeerRunner struct {
	connection  cli.Connection
	id, address string
}

func (r *removePeerRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.StringVar(&r.id, "id", "", "The `ID` of the server.")
	flags.StringVar(&r.address, "address", "", "The `address` of the server, as host:port.")
}

func (r *removePeerRunner) Run(streams cli.Streams, _ []string) error {
	if (r.id == "") == (r.address == "") {
		return errors.New("exactly one of -id and -address is required")
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	how, name, remove := "address", r.address, client.Operator().RaftRemovePeerByAddress
	if r.id != "" {
		how, name, remove = "id", r.id, client.Operator().RaftRemovePeerByID
	}
	if err := remove(name, nil); err != nil {
		return fmt.Errorf("cannot remove the server with %s %q: %w", how, name, err)
	}
	fmt.Fprintf(streams.Out, "Removed peer with %s %q\n", how, name)
	return nil
}

type transferLeaderRunner struct {
	cli.Connection
	id string
}

func (r *transferLeaderRunner) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	flags.StringVar(&r.id, "id", "", "The `ID` of the new leader. Default: the most up-to-date follower.")
}

func (r *transferLeaderRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	done, err := client.Operator().RaftLeaderTransfer(r.id, r.QueryOptions())
	switch {
	case err != nil && strings.Contains(err.Error(), "Could not find address for server id"):
		return fmt.Errorf("cannot transfer leadership: %w. %s", err, describeVoters(client, r.QueryOptions()))
	case err != nil:
		return fmt.Errorf("cannot transfer leadership: %w", err)
	case !done.Success:
		return errors.New("cannot transfer leadership: the leader reported a failure without a reason")
	}
	fmt.Fprintln(streams.Out, "Success")
	return nil
}

package clustercmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/quorum"
)

func leaveCommand() *cli.Command {
	return &cli.Command{
		Name:    "leave",
		Summary: "Gracefully leave the cluster and stop the agent",
		Details: `Other members see the agent as left instead of failed, and its services and checks are
deregistered. If the token has operator:read, the command warns first when the cluster
would lose quorum.

If the agent is one of the last two running voters, and another running server is not a
voter yet, the agent first waits up to six seconds for that server to become a voter. If
that does not happen and the agent is the last running voter, the agent stops without
leaving the cluster, so that it keeps its vote. The command then fails.`,
		Examples: []cli.Example{{Description: "Stop the local agent", Line: "muster leave"}},
		New:      func() cli.Runner { return cli.WithClient(&leaveRunner{}) },
	}
}

type leaveRunner struct{ cli.Connection }

func (r *leaveRunner) Run(streams cli.Streams, client *api.Client, _ []string) error {
	streams.Caution(leaveWarning(client))
	if err := client.Agent().Leave(); err != nil {
		return fmt.Errorf("cannot leave the cluster: %w", err)
	}
	fmt.Fprintln(streams.Out, "Graceful leave complete")
	return nil
}

// leaveWarning returns a warning if the agent is a server without which the cluster would lose
// quorum, and otherwise "". It ignores the errors of its lookups, because an agent must be able to
// leave a broken cluster.
func leaveWarning(client *api.Client) string {
	ctx, cancel := context.WithTimeout(context.Background(), warningTimeout)
	defer cancel()
	var self struct {
		Config struct {
			NodeName string
			Server   bool
		}
	}
	if _, err := client.Raw().Query("/v1/agent/self", &self, (&api.QueryOptions{}).WithContext(ctx)); err != nil || !self.Config.Server {
		return ""
	}
	servers, _ := quorum.Read(ctx, client)
	// Autopilot still reports a server for up to three seconds after its removal. Keep only the
	// servers that are in the Raft configuration.
	if peers, err := client.Operator().RaftGetConfiguration((&api.QueryOptions{}).WithContext(ctx)); err == nil {
		servers = slices.DeleteFunc(servers, func(s quorum.Server) bool {
			return !slices.ContainsFunc(peers.Servers, func(p *api.RaftServer) bool { return p.ID == s.ID })
		})
	}
	own, _ := servers.Find(self.Config.NodeName)
	switch voters, healthy, needed := servers.Without(own).Count(); {
	case !own.Votes() || healthy >= needed:
	case voters > 0:
		return fmt.Sprintf("the cluster will lose quorum: without %s, %d of %d voters are healthy, and it needs %d", own.Name, healthy, voters, needed)
	case len(membersWith(ctx, client, "alive")) > 1:
		return fmt.Sprintf("the cluster will lose quorum: %s is its only voter", own.Name)
	}
	return ""
}

// membersWith returns the names of the members that have one of the statuses, or nil after an
// error.
func membersWith(ctx context.Context, client *api.Client, statuses ...string) (names []string) {
	var members []api.AgentMember
	if _, err := client.Raw().Query("/v1/agent/members", &members, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
		return nil
	}
	for _, m := range members {
		if slices.Contains(statuses, statusName(m.Status)) {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

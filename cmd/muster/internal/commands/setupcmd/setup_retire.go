package setupcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/consul/api"

	muster "github.com/muster-sd/muster/api/client"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/quorum"
)

func setupRetireCommand() *cli.Command {
	return &cli.Command{
		Name:      "retire",
		Summary:   "Remove a host from a secure cluster",
		Arguments: "DIR NAME",
		MinArgs:   2, MaxArgs: 2,
		Details: `Stops and disables the agent NAME over SSH, and removes the agent from the cluster. The
command also ends the host's drains (see "muster drain"), deletes the agent's token, and
deletes the agent's files in DIR. It works even if the host no longer exists. If the
command fails, run it again.

A running server is stopped only when the other servers are healthy and form a quorum.
For a server, the command also updates DIR/cli.env and pushes the new retry_join setting
to all hosts.

The retired host still has its data, its certificate, the gossip key and the tokens that
it shares with other hosts, so erase the host afterwards.`,
		Examples: []cli.Example{{Description: "Retire an agent", Line: "muster setup retire cluster app-2"}},
		New:      func() cli.Runner { return &setupRetireRunner{} },
	}
}

type setupRetireRunner struct {
	force   bool
	timeout time.Duration
}

func (r *setupRetireRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.force, "force", false, "Retire a running server even if only two servers would remain.")
	flags.DurationVar(&r.timeout, "timeout", quorum.DefaultTimeout, "How long to wait for the cluster at each step.")
}

func (r *setupRetireRunner) Run(streams cli.Streams, args []string) error {
	name := args[1]
	d, err := openDeployment(args[0])
	if err != nil {
		return err
	}
	if _, resumed := d.Retired[name]; !resumed {
		if err := r.remove(streams, d, name); err != nil {
			return fmt.Errorf("cannot retire %s: %w", name, err)
		}
	}
	if err := d.deleteAgentFiles(name); err != nil {
		return err
	}
	fmt.Fprintf(streams.Out, "Retired %s.\n", name)
	if server := d.Retired[name]; !server {
		d.updateServers(streams, "")
		return nil
	}
	_, other, err := d.connect("")
	if err != nil { // any server will do: the CLI falls back to the others
		other = d.addresses()[0]
	}
	if err := d.endpoint(d.dir, other).save(streams, d.path(cliEnvironment)); err != nil {
		return err
	}
	return d.pushAll(streams, d.agents)
}

// remove takes the named agent out of the cluster, deletes it from the other agents' files, and
// records it as retired.
func (r *setupRetireRunner) remove(streams cli.Streams, d *deployment, name string) error {
	changes, err := d.prepareRetirement(name)
	if err != nil {
		return err
	}
	record, err := readRevocations(d.dir)
	if err != nil {
		return err
	}
	client, address, err := d.connect(name)
	if err != nil {
		return err
	}
	if err := d.checkCurrent(streams, name); err != nil {
		return err
	}
	if err := r.stop(streams, d, client, name); err != nil {
		return err
	}
	err = quorum.Await(streams.Err, r.timeout, func(ctx context.Context) error {
		if err := removeMember(ctx, client, name); err != nil {
			return err
		}
		drained := endDrains(ctx, d.endpoint(d.dir, address), name) // the token is revoked below even if this fails
		if drained != nil {
			drained = fmt.Errorf("cannot end its drains: %w", drained)
		}
		token := agentTokens(d.path(tokensDir)).file(name)
		return errors.Join(drained, record.revoke(client.ACL(), token, nil), record.revoke(client.ACL(), token+nextSuffix, nil))
	})
	if err != nil {
		return err
	}
	if err := changes.save(); err != nil {
		return err
	}
	if d.Retired == nil {
		d.Retired = map[string]bool{}
	}
	d.Retired[name] = d.isServer(name)
	delete(d.Servers, name)
	return d.save(d.dir)
}

// stop stops the named agent and disables its systemd units. An unreachable host is an error only
// if the agent is still a live member.
func (r *setupRetireRunner) stop(streams cli.Streams, d *deployment, client *api.Client, name string) error {
	alive, err := liveMembers(client)
	if err != nil {
		return err
	}
	if _, err := d.preflight(streams, []string{name}); err != nil {
		if alive[name] {
			return err
		}
		fmt.Fprintf(streams.Err, "Warning: %s is not a live member, and its host may serve another cluster now. The host is left as it is.\n", name)
		return nil
	}
	if d.isServer(name) {
		if err := r.awaitSafeToStop(streams, client, name, alive[name]); err != nil {
			return err
		}
	}
	fmt.Fprintf(streams.Out, "==> Stopping %s\n", name)
	if err = runOn(streams, name, "sudo systemctl disable --now "+d.units(name), nil); err != nil && !alive[name] {
		fmt.Fprintf(streams.Err, "Warning: %s is down and could not be disabled (%v). It will rejoin if it starts again.\n", name, err)
		return nil
	}
	return err
}

// awaitSafeToStop waits until the named server can be stopped without losing quorum. It returns an
// error if too few servers would remain.
func (r *setupRetireRunner) awaitSafeToStop(streams cli.Streams, client *api.Client, name string, alive bool) error {
	servers, err := quorum.Read(context.Background(), client)
	if err != nil {
		return err
	}
	switch own, found := servers.Find(name); {
	case !alive && !own.Healthy, found && !own.Votes():
		return nil
	case found && len(servers) < minServers:
		return errors.New(`stopping it would lose quorum; add servers first, or run "muster leave" on it`)
	case found && len(servers) == minServers && !r.force:
		return errors.New(`the two remaining servers would lose quorum at the next failure; add its replacement first with "muster setup add -server", or pass -force`)
	case !found:
		// Autopilot does not list the server: it was removed from Raft, or a new leader has not
		// reported on it yet. Wait until it is safe to stop any server.
		name = ""
	}
	return quorum.AwaitStop(streams.Err, client, name, r.timeout)
}

// removeMember removes a stopped agent, and succeeds once it is in neither Raft nor the catalog.
func removeMember(ctx context.Context, client *api.Client, name string) error {
	q := (&api.QueryOptions{}).WithContext(ctx)
	members, err := liveMembers(client)
	if err != nil {
		return err
	}
	alive, listed := members[name]
	if alive {
		return fmt.Errorf("%s is still listed as alive", name)
	}
	// Prune the member from the member list only at the end. The leader removes a Raft peer when it
	// sees that the member has left, and needs the member's entry to identify the peer.
	leave := func(prune bool) error {
		if !listed {
			return nil
		}
		return client.Agent().ForceLeaveOptions(name, api.ForceLeaveOpts{Prune: prune}, q)
	}
	if err := leave(false); err != nil {
		return err
	}
	raft, err := client.Operator().RaftGetConfiguration(q)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(raft.Servers, func(s *api.RaftServer) bool { return s.Node == name }) {
		return fmt.Errorf("%s is still in the Raft configuration", name)
	}
	if _, err := client.Catalog().Deregister(&api.CatalogDeregistration{Node: name}, nil); err != nil {
		return err
	}
	return leave(true)
}

// endDrains removes the drains (requests to keep traffic away) of the named node and of its
// instances. Otherwise they would remain, and be reported as drains of absent targets.
func endDrains(ctx context.Context, server endpoint, name string) error {
	config, err := server.config()
	if err != nil {
		return err
	}
	agent, err := muster.New(config)
	if err != nil {
		return err
	}
	drains, err := agent.Drains(ctx)
	for _, drain := range drains {
		if !catalog.SameName(drain.Node, name) {
			continue
		}
		if _, err := agent.Undrain(ctx, drain.DrainTarget); err != nil {
			return err
		}
	}
	return err
}

// prepareRetirement returns the edits that remove the named agent from the other agents'
// configuration files.
func (d *deployment) prepareRetirement(name string) (changes edits, err error) {
	if !slices.Contains(d.agents, name) {
		return nil, fmt.Errorf("%s has no agent named %q", d.dir, name)
	}
	changes = edits{}
	if d.isServer(name) {
		err = d.prepareJoin(changes, name)
	}
	if d.ACL { // initial_agents would create the token again after a recovery
		err = errors.Join(err, changes.prepare(d, without(d.servers(), name), aclConfig, func(text []byte) ([]byte, error) {
			return withoutSetting(text, "initial_agents", name)
		}))
	}
	return changes, err
}

// deleteAgentFiles deletes the files of a retired agent.
func (d *deployment) deleteAgentFiles(name string) error {
	d.agents = without(d.agents, name)
	token := agentTokens(d.path(tokensDir)).file(name)
	for _, path := range []string{token, token + nextSuffix, d.path(receiptsDir, name), d.path(name)} {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return recordRevision(d.dir)
}

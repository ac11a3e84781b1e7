package tlscmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/quorum"
)

func setupRetireCommand() *cli.Command {
	return &cli.Command{
		Name:      "retire",
		Summary:   "Remove a host from a generated cluster",
		Arguments: "DIR NAME",
		MinArgs:   2, MaxArgs: 2,
		Details: `Stops and disables the agent over SSH, removes it from the cluster, and deletes its token
and its files in DIR. The host may be gone already. A running server is stopped only when
the others are healthy and form a quorum. For a server, the command also updates DIR/cli.env
and pushes the new retry_join to all hosts. After a failure, run it again.

The host keeps its data, its certificate, the gossip key and shared tokens. Erase it.`,
		Examples: []cli.Example{{Description: "Retire an agent", Line: "muster setup retire cluster app-2"}},
		New:      func() cli.Runner { return &setupRetireRunner{} },
	}
}

type setupRetireRunner struct {
	force   bool
	timeout time.Duration
}

func (r *setupRetireRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.force, "force", false, "Retire a running server although only two would remain.")
	flags.DurationVar(&r.timeout, "timeout", quorum.DefaultTimeout, "How long to wait for the cluster at each step.")
}

func (r *setupRetireRunner) Run(streams cli.Streams, args []string) error {
	name := args[1]
	d, err := openDeployment(args[0], name)
	if err != nil {
		return err
	}
	client, other, err := d.connect(name)
	if err == nil {
		err = r.stop(streams, d, client, name)
	}
	if err != nil {
		return fmt.Errorf("cannot retire %s: %w", name, err)
	}
	err = quorum.Await(streams.Err, r.timeout, func(ctx context.Context) error {
		if err := removeMember(ctx, client, name); err != nil {
			return err
		}
		return revoke(client.ACL(), agentTokens(d.path(tokensDir)).file(name))
	})
	if err != nil {
		return fmt.Errorf("cannot remove %s from the cluster: %w", name, err)
	}
	server := d.isServer(name)
	if err := d.forget(name); err != nil {
		return err
	}
	fmt.Fprintf(streams.Out, "Retired %s.\n", name)
	if !server {
		return nil
	}
	if err := d.endpoint(d.dir, other).save(streams, d.path(cliEnvironment)); err != nil {
		return err
	}
	return d.pushAll(streams, d.agents)
}

// stop stops the agent for good. Only the host of a live agent has to be reachable.
func (r *setupRetireRunner) stop(streams cli.Streams, d *deployment, client *api.Client, name string) error {
	alive, err := liveMembers(client)
	if err != nil {
		return err
	}
	if d.isServer(name) {
		if err := r.awaitSpare(streams, client, name, alive[name]); err != nil {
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

// awaitSpare waits until the cluster can do without a server.
func (r *setupRetireRunner) awaitSpare(streams cli.Streams, client *api.Client, name string, alive bool) error {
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
	case !found: // it was removed from Raft, or a new leader has no report yet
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
	// It is pruned last: the leader acts on a member that has left, and needs it to name the Raft peer.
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

// revoke deletes the token whose secret is in a file, if both exist.
func revoke(acl *api.ACL, path string) error {
	secret, err := cli.ReadToken(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	token, err := findToken(acl, secret)
	if token != nil {
		_, err = acl.TokenDelete(token.AccessorID, nil)
	}
	return err
}

// forget removes an agent from the directory. Its own files go last, so that a failed run can be repeated.
func (d *deployment) forget(name string) error {
	d.agents = slices.DeleteFunc(d.agents, func(other string) bool { return other == name })
	delete(d.Servers, name)
	if err := d.updateJoin(); err != nil {
		return err
	}
	if d.ACL { // initial_agents would create the token again after a recovery
		if err := d.replaceLines("acl.hcl", regexp.QuoteMeta(strconv.Quote(name))+`\s*=`, ""); err != nil {
			return err
		}
	}
	if err := d.save(d.dir); err != nil {
		return err
	}
	for _, path := range []string{agentTokens(d.path(tokensDir)).file(name), d.path(receiptsDir, name), d.path(name)} {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return nil
}

package setupcmd

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/quorum"
)

func setupAddCommand() *cli.Command {
	return &cli.Command{
		Name:      "add",
		Summary:   "Add a host to a secure cluster",
		Arguments: "DIR NAME[=ADDRESS]",
		MinArgs:   2, MaxArgs: 2,
		Details: `Install the package on the host first. The command generates DIR/NAME, creates the
agent's token, installs the files as "muster setup push" does, and starts the agent. It
returns once the agent is in the catalog. For a server, it also waits until the server is
a voter. If the command fails, run it again.`,
		Examples: []cli.Example{
			{Description: "Add a client agent", Line: "muster setup add cluster app-2"},
			{Description: "Add a server", Line: "muster setup add -server cluster server-4=10.0.0.14"},
		},
		New: func() cli.Runner { return &setupAddRunner{} },
	}
}

type setupAddRunner struct {
	server  bool
	timeout time.Duration
}

func (r *setupAddRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.server, "server", false, "Add a server, which requires an address.")
	flags.DurationVar(&r.timeout, "timeout", quorum.DefaultTimeout, "How long to wait for the agent to join.")
}

func (r *setupAddRunner) Run(streams cli.Streams, args []string) error {
	dir, entry := args[0], args[1]
	name, _, _ := strings.Cut(entry, "=")
	d, err := openDeployment(dir)
	if err != nil {
		return err
	}
	if err := r.check(d, entry); err != nil {
		return err
	}
	client, other, err := d.connect(name)
	if err != nil {
		return err
	}
	if err := runOn(streams, name, "muster version >/dev/null", nil); err != nil {
		return fmt.Errorf("%s must be reachable over SSH and have the package installed: %w", name, err)
	}
	if err := d.checkCurrent(streams, name); err != nil {
		return err
	}
	if d, err = r.generate(streams, client, dir, entry); err != nil {
		return err
	}
	if err := d.start(streams, name); err != nil {
		return fmt.Errorf("cannot start %s: %w", name, err)
	}
	if err := quorum.Await(streams.Err, r.timeout, func(ctx context.Context) error { return r.joined(ctx, client, name) }); err != nil {
		return cli.WithAdvice(err, fmt.Sprintf("Read \"sudo journalctl -u muster\" on %s.\n", name))
	}
	fmt.Fprintf(streams.Out, "Added %s.\n", name)
	if !r.server {
		return nil
	}
	fmt.Fprintln(streams.Out, `The next "muster setup push" adds it to retry_join on the client agents.`)
	return d.endpoint(dir, other).save(streams, d.path(cliEnvironment))
}

// start installs a new agent's files on its host and starts the agent. It first checks that the
// host accepts the files, so that a host that refuses them receives no secrets.
func (d *deployment) start(streams cli.Streams, name string) error {
	unreached, err := d.preflight(streams, []string{name})
	if err != nil {
		return err
	}
	if err := unreached[name]; err != nil {
		return err
	}
	// Update the servers first. Otherwise an interruption could leave the new host as the only host
	// that knows this revision of the directory.
	d.updateServers(streams, name)
	return d.push(streams, name, installScript+"sudo systemctl enable --now "+d.units(name))
}

// check validates entry, the NAME=ADDRESS or NAME of the agent to add. It returns an error if the
// entry conflicts with an existing agent.
func (r *setupAddRunner) check(d *deployment, entry string) error {
	name, address, _ := strings.Cut(entry, "=")
	if name == "" || strings.ContainsAny(entry, ", ") || (r.server && address == "") {
		return fmt.Errorf("%q must be one NAME=ADDRESS, or the NAME of a client agent", entry)
	}
	for other, used := range d.Servers {
		if other != name && used.String() == address {
			return fmt.Errorf("the server %s has the address %s; retire it first", other, address)
		}
	}
	if !slices.Contains(d.agents, name) {
		if _, err := os.Stat(d.path(nextGossipKeyFile)); err == nil {
			return fmt.Errorf(`%s would get an outdated gossip key; complete the interrupted "muster setup rotate-gossip" first`, name)
		}
		return nil
	}
	settings, err := readConfig(d.path(name, mainConfig))
	if err == nil && (d.isServer(name) != r.server || (address != "" && !strings.Contains(string(settings), `"`+address+`"`))) {
		return fmt.Errorf("%s exists with another role or address; retire it first", name)
	}
	return err
}

// generate creates the agent's directory and token, and returns the changed deployment.
func (r *setupAddRunner) generate(streams cli.Streams, client *api.Client, dir, entry string) (*deployment, error) {
	bootstrap := &tlsBootstrapRunner{flags: &flag.FlagSet{}, clients: entry}
	if r.server {
		bootstrap.servers, bootstrap.clients = entry, ""
	}
	// Discard the output of "tls bootstrap". It tells the user to take steps that this command
	// takes automatically.
	if err := bootstrap.Run(cli.Streams{Out: io.Discard, Err: io.Discard}, []string{dir}); err != nil {
		return nil, err
	}
	d, err := openDeployment(dir)
	if err != nil || !d.ACL {
		return d, err
	}
	tokens, err := (&setupACLRunner{}).plan(dir, d.cluster)
	if err != nil {
		return nil, err
	}
	name, _, _ := strings.Cut(entry, "=")
	revoked, err := createTokens(streams, client, dir, tokens)
	for _, t := range revoked {
		if t.name == "agent/"+name {
			return nil, cli.WithAdvice(fmt.Errorf("%s: %w", t.file, errRevoked), t.revokedAdvice(dir))
		}
		if t.name == "dns" {
			fmt.Fprintf(streams.Err, "Warning: %s: %v.\n%s", t.file, errRevoked, t.revokedAdvice(dir))
		}
	}
	return d, err
}

func (r *setupAddRunner) joined(ctx context.Context, client *api.Client, name string) error {
	if r.server {
		servers, err := quorum.Read(ctx, client)
		if err != nil {
			return err
		}
		if server, ok := servers.Find(name); ok {
			return server.Check()
		}
		return fmt.Errorf("%s is not in the Raft configuration", name)
	}
	// Being in the catalog is not enough, because the leader registers every gossip member. Tagged
	// addresses show that the agent itself has synced with the servers.
	found, _, err := client.Catalog().Node(name, (&api.QueryOptions{}).WithContext(ctx))
	if err == nil && (found == nil || found.Node == nil || len(found.Node.TaggedAddresses) == 0) {
		return fmt.Errorf("%s has not registered with the servers", name)
	}
	return err
}

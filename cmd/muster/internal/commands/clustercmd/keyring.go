package clustercmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// maxRelayFactor is the maximum of -relay-factor, which agents accept and ignore.
const maxRelayFactor = 5

func keyringCommand() *cli.Command {
	return &cli.Command{
		Name:    "keyring",
		Summary: "List and rotate gossip encryption keys",
		Details: `To rotate a key, install the new key, make it primary with -use, and remove the old key.
Each step either reaches all live agents of all datacenters, or fails and lists those that
it missed.

KEY is 32 bytes in base64, as printed by "muster keygen". To keep it out of the process
list, use @FILE to read a file or - to read standard input.`,
		Examples: []cli.Example{
			{Description: "List the installed keys", Line: "muster keyring -list"},
			{Description: "Install a new key and make it primary", Line: "muster keygen > new.key && muster keyring -install=@new.key && muster keyring -use=@new.key"},
			{Description: "Remove the old key", Line: "muster keyring -remove=@old.key"},
		},
		New: func() cli.Runner { return &keyringRunner{} },
	}
}

type keyringRunner struct {
	connection           cli.Connection
	list, primary        bool
	install, use, remove string
	relay                uint
	local                bool
	format               cli.Format
}

func (r *keyringRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	flags.BoolVar(&r.list, "list", false, "List all keys, with the number of agents that have each.")
	flags.BoolVar(&r.primary, "list-primary", false, "List the primary keys, which agents use for encryption.")
	flags.StringVar(&r.install, "install", "", "Install a `KEY` on all agents.")
	flags.StringVar(&r.use, "use", "", "Make an installed `KEY` the primary key.")
	flags.StringVar(&r.remove, "remove", "", "Remove a `KEY` that is not the primary key.")
	flags.UintVar(&r.relay, "relay-factor", 0, "A `count` from 0 to 5. Accepted for Consul compatibility and ignored: all agents are contacted directly.")
	flags.BoolVar(&r.local, "local-only", false, "List only the keys of the local datacenter.")
	r.format.Define(flags)
}

func (r *keyringRunner) Run(streams cli.Streams, _ []string) error {
	actions := 0
	for _, asked := range []bool{r.list, r.primary, r.install != "", r.use != "", r.remove != ""} {
		if asked {
			actions++
		}
	}
	listing := r.list || r.primary
	switch {
	case actions != 1:
		return errors.New("exactly one of -list, -list-primary, -install, -use and -remove is required")
	case r.relay > maxRelayFactor:
		return fmt.Errorf("-relay-factor=%d: must be between 0 and %d", r.relay, maxRelayFactor)
	case r.local && !listing:
		return errors.New("-local-only requires -list or -list-primary")
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if listing {
		return r.print(streams.Out, client.Operator())
	}
	if r.install == "" {
		streams.Caution(keyringWarning(client))
	}
	return r.change(streams, client.Operator())
}

// keyringWarning returns a warning that names the agents that are down and would miss a change of
// the gossip keys, or "" if there are none.
func keyringWarning(client *api.Client) string {
	ctx, cancel := context.WithTimeout(context.Background(), warningTimeout)
	defer cancel()
	if down := membersWith(ctx, client, "failed", "left"); len(down) > 0 {
		return "these agents are down and keep their old keys, so they may be unable to rejoin: " + strings.Join(down, ", ")
	}
	return ""
}

// change installs, activates or removes a key.
func (r *keyringRunner) change(streams cli.Streams, operator *api.Operator) error {
	argument, does, change := r.install, "Installing the gossip key", operator.KeyringInstall
	switch {
	case r.use != "":
		argument, does, change = r.use, "Changing the primary gossip key", operator.KeyringUse
	case r.remove != "":
		argument, does, change = r.remove, "Removing the gossip key", operator.KeyringRemove
	}
	key, err := cli.ReadText(argument, streams.In)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(streams.Out, "==> %s...\n", does); err != nil {
		return err
	}
	err = change(strings.TrimSpace(string(key)), &api.WriteOptions{RelayFactor: uint8(r.relay)})
	switch {
	case err == nil:
		return nil
	case cli.IsDefiniteFailure(err):
		return fmt.Errorf("the keyring change did not succeed on all agents: %w", err)
	}
	return fmt.Errorf(`cannot determine whether the keyring was changed, so run "muster keyring -list": %w`, err)
}

// print lists the keys of each gossip pool.
func (r *keyringRunner) print(w io.Writer, operator *api.Operator) error {
	pools, err := operator.KeyringList(&api.QueryOptions{RelayFactor: uint8(r.relay), LocalOnly: r.local})
	if err != nil {
		return fmt.Errorf("cannot list the gossip keys: %w", err)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(w, pools)
	}
	if _, err := fmt.Fprintln(w, "==> Gathering installed encryption keys..."); err != nil {
		return err
	}
	for _, pool := range pools {
		name, keys := pool.Datacenter+" (LAN)", pool.Keys
		if pool.WAN {
			name = "WAN"
		}
		if r.primary {
			keys = pool.PrimaryKeys
		}
		fmt.Fprintf(w, "\n%s:\n", name)
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			fmt.Fprintf(w, "  %s [%d/%d]\n", key, keys[key], pool.NumNodes)
		}
	}
	return nil
}

package clustercmd

import (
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

// maxRelayFactor is the highest value of a flag that agents take and have no use for.
const maxRelayFactor = 5

func keyringCommand() *cli.Command {
	return &cli.Command{
		Name:    "keyring",
		Summary: "List the gossip keys of all agents, or change them while the cluster runs",
		Details: `To replace a key, install a new one, use it, and remove the old one. Each step reaches
every agent that lives, or fails and names those that it did not reach. A KEY is
32 bytes in base64, as "muster keygen" prints them; - reads it from standard input and
@FILE from a file, so that it is not seen in the list of processes.`,
		Examples: []cli.Example{
			{Description: "Who has which keys", Line: "muster keyring -list"},
			{Description: "A new key", Line: "muster keygen > new.key && muster keyring -install=@new.key && muster keyring -use=@new.key"},
			{Description: "The old key is no longer accepted", Line: "muster keyring -remove=@old.key"},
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
	flags.BoolVar(&r.primary, "list-primary", false, "List the keys that agents encrypt with.")
	flags.StringVar(&r.install, "install", "", "Let all agents accept a `KEY`.")
	flags.StringVar(&r.use, "use", "", "Have all agents encrypt with a `KEY` that is installed.")
	flags.StringVar(&r.remove, "remove", "", "Take a `KEY` away that is not in use.")
	flags.UintVar(&r.relay, "relay-factor", 0, "A `number` of 0 to 5 that has no effect: every agent is asked directly.")
	flags.BoolVar(&r.local, "local-only", false, "List only the keys of the agent that is asked.")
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
		return errors.New("exactly one of -list, -list-primary, -install, -use and -remove can be given")
	case r.relay > maxRelayFactor:
		return fmt.Errorf("-relay-factor=%d: it must be 0 to %d", r.relay, maxRelayFactor)
	case r.local && !listing:
		return errors.New("-local-only needs -list or -list-primary")
	}
	client, err := r.connection.Client()
	if err != nil {
		return err
	}
	if listing {
		return r.print(streams.Out, client.Operator())
	}
	return r.change(streams, client.Operator())
}

// change does the one thing that was asked for with a key.
func (r *keyringRunner) change(streams cli.Streams, operator *api.Operator) error {
	argument, does, change := r.install, "Installing the gossip key", operator.KeyringInstall
	switch {
	case r.use != "":
		argument, does, change = r.use, "Changing the gossip key in use", operator.KeyringUse
	case r.remove != "":
		argument, does, change = r.remove, "Removing the gossip key", operator.KeyringRemove
	}
	key, err := cli.ReadData(argument, streams.In)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(streams.Out, "==> %s...\n", does); err != nil {
		return err
	}
	if err := change(strings.TrimSpace(string(key)), &api.WriteOptions{RelayFactor: uint8(r.relay)}); err != nil {
		return fmt.Errorf("not all agents followed: %w", err)
	}
	return nil
}

// print lists the keys of each pool.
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

package setupcmd

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// gossipKeyFile holds the current gossip key. During a rotation, nextGossipKeyFile holds the new
// key.
const (
	gossipKeyFile     = "gossip.key"
	nextGossipKeyFile = "gossip.key.next"
)

func setupGossipCommand() *cli.Command {
	return &cli.Command{
		Name:      "rotate-gossip",
		Summary:   "Rotate the gossip key of a secure cluster",
		Arguments: "DIR",
		MinArgs:   1, MaxArgs: 1,
		Details: `Installs a new key on all live agents, including those of federated datacenters, makes it
the primary key, and removes all other keys. It then writes the key to the files in DIR;
install them with "muster setup push". An interrupted rotation resumes with the same key.`,
		Examples: []cli.Example{{Description: "Rotate the key", Line: "muster setup rotate-gossip cluster && muster setup push cluster"}},
		New:      func() cli.Runner { return &setupGossipRunner{} },
	}
}

type setupGossipRunner struct{ force bool }

func (r *setupGossipRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.force, "force", false, "Rotate the key even if some agents are down. Before those agents start again, run \"muster setup push\" for them, and delete their keyring files in "+dataDir+"/serf.")
}

func (r *setupGossipRunner) Run(streams cli.Streams, args []string) error {
	d, err := openDeployment(args[0])
	if err != nil {
		return err
	}
	if err := d.checkCurrent(streams, ""); err != nil {
		return err
	}
	client, _, err := d.connect("")
	if err != nil {
		return err
	}
	down, err := d.downAgents(client)
	if err != nil {
		return err
	}
	if len(down) > 0 && !r.force {
		return cli.WithAdvice(fmt.Errorf("a new key would lock out the agents that are down: %s", strings.Join(down, ", ")), "Start them, remove them with \"muster setup retire\" or \"muster force-leave\", or pass -force.\n")
	}
	if err := d.rotateGossip(client); err != nil {
		return err
	}
	fmt.Fprintln(streams.Out, `All live agents use the new key. Update their files with "muster setup push".`)
	return nil
}

func (d *deployment) rotateGossip(client *api.Client) error {
	key, err := gossipKeyOf(d.path(nextGossipKeyFile))
	if err != nil {
		return err
	}
	changes := edits{}
	err = changes.prepare(d, d.agents, "tls.hcl", func(text []byte) ([]byte, error) {
		s, err := findSetting(text, "", "encrypt")
		return s.assign(text, strconv.Quote(key)), err
	})
	if err != nil {
		return err
	}
	if err := makeOnlyKey(client.Operator(), key); err != nil {
		return fmt.Errorf("the rotation is incomplete; run the command again: %w", err)
	}
	if err := changes.save(); err != nil {
		return err
	}
	if err := recordRevision(d.dir); err != nil {
		return err
	}
	return os.Rename(d.path(nextGossipKeyFile), d.path(gossipKeyFile))
}

// downAgents returns the names of the agents that would not receive a new gossip key because they
// are down. It includes failed members that are not in the directory, because the rotation covers
// all federated datacenters.
func (d *deployment) downAgents(client *api.Client) ([]string, error) {
	alive, err := liveMembers(client)
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(slices.Clone(d.agents), func(name string) bool { return alive[name] })
	for _, wan := range []bool{false, true} {
		members, err := client.Agent().Members(wan)
		if err != nil {
			return nil, fmt.Errorf("cannot list the members: %w", err)
		}
		for _, m := range members {
			if ownServer := wan && strings.HasSuffix(m.Name, "."+d.Datacenter); m.Status == memberFailed && !ownServer {
				names = append(names, m.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// makeOnlyKey installs key on all live agents, makes it the primary key, and removes all other
// keys.
func makeOnlyKey(operator *api.Operator, key string) error {
	if err := operator.KeyringInstall(key, nil); err != nil {
		return err
	}
	if err := operator.KeyringUse(key, nil); err != nil {
		return err
	}
	pools, err := operator.KeyringList(nil)
	handled := map[string]bool{key: true}
	for _, pool := range pools {
		for old := range pool.Keys {
			if err == nil && !handled[old] {
				handled[old], err = true, operator.KeyringRemove(old, nil)
			}
		}
	}
	return err
}

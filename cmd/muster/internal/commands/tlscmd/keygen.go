package tlscmd

import (
	"flag"
	"fmt"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/keyfiles"
)

func keygenCommand() *cli.Command {
	return &cli.Command{
		Name:    "keygen",
		Summary: "Generate a gossip encryption key",
		Details: `Prints 32 random bytes in base64. Set the same key as "encrypt" in the configuration of
every agent.`,
		Examples: []cli.Example{{Description: "Generate a key", Line: "muster keygen"}},
		New:      func() cli.Runner { return keygenRunner{} },
	}
}

type keygenRunner struct{}

func (keygenRunner) Define(*flag.FlagSet) {}

func (keygenRunner) Run(streams cli.Streams, _ []string) error {
	_, err := fmt.Fprintln(streams.Out, keyfiles.NewGossipKey())
	return err
}

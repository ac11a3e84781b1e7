package tlscmd

import (
	"crypto/rand"
	"encoding/base64"
	"flag"
	"fmt"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// gossipKeySize is the size of a new gossip key in bytes, for AES-256.
const gossipKeySize = 32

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
	_, err := fmt.Fprintln(streams.Out, newGossipKey())
	return err
}

// newGossipKey returns a random key in base64.
func newGossipKey() string {
	var key [gossipKeySize]byte
	_, _ = rand.Read(key[:]) // it never fails
	return base64.StdEncoding.EncodeToString(key[:])
}

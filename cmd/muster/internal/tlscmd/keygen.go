package tlscmd

import (
	"crypto/rand"
	"encoding/base64"
	"flag"
	"fmt"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// gossipKeySize is the number of bytes of a new key for gossip: the most that its
// cipher, AES, takes.
const gossipKeySize = 32

func keygenCommand() *cli.Command {
	return &cli.Command{
		Name:    "keygen",
		Summary: "Print a new key for the encryption of gossip",
		Details: `The key is 32 random bytes in base64. All agents of a cluster have the same one, as
the value of "encrypt" in their configuration.`,
		Examples: []cli.Example{{Description: "A key", Line: "muster keygen"}},
		New:      func() cli.Runner { return keygenRunner{} },
	}
}

type keygenRunner struct{}

func (keygenRunner) Define(*flag.FlagSet) {}

func (keygenRunner) Run(streams cli.Streams, _ []string) error {
	_, err := fmt.Fprintln(streams.Out, newGossipKey())
	return err
}

// newGossipKey returns a random key as configuration has it.
func newGossipKey() string {
	var key [gossipKeySize]byte
	_, _ = rand.Read(key[:]) // it never fails
	return base64.StdEncoding.EncodeToString(key[:])
}

// Package tlscmd implements the commands that generate certificates, keys and the configuration of a
// secure cluster, and put them to use: keygen, setup and tls.
package tlscmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{keygenCommand(), setupCommand(), tlsCommand()}
}

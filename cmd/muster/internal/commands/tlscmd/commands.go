// Package tlscmd implements the commands that generate certificates and keys: keygen and tls.
// The subcommands that work on a cluster directory are in package setupcmd.
package tlscmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{keygenCommand(), tlsCommand()}
}

// Package tlscmd implements the commands that generate certificates and keys: tls and keygen.
package tlscmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{keygenCommand(), tlsCommand()}
}

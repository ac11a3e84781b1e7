// Package tlscmd implements the commands that generate certificates, keys and the configuration of a
// secure cluster, and put them to use: keygen, setup and tls.
package tlscmd

import (
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/resolvercmd"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	setup := setupCommand()
	setup.Children = append(setup.Children, resolvercmd.Command())
	return []*cli.Command{keygenCommand(), setup, tlsCommand()}
}

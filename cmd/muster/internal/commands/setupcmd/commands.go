// Package setupcmd implements the commands that generate, install and maintain a cluster directory:
// setup, and the subcommands bootstrap, renew and rotate-ca of tls.
package setupcmd

import (
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/resolvercmd"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	setup := setupCommand()
	setup.Children = append(setup.Children, resolvercmd.Command())
	return []*cli.Command{setup}
}

// TLSCommands returns the subcommands of "muster tls" that work on a cluster directory.
func TLSCommands() []*cli.Command {
	return []*cli.Command{tlsBootstrapCommand(), tlsRenewCommand(), tlsRotateCommand()}
}

// Package snapshotcmd implements the snapshot commands.
package snapshotcmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{snapshotCommand()}
}

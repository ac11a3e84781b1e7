// Package runcmd implements the commands that run or trigger other programs: event, exec, lock,
// template and watch.
package runcmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{eventCommand(), execCommand(), lockCommand(), templateCommand(), watchCommand()}
}

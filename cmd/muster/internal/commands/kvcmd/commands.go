// Package kvcmd implements the kv commands.
package kvcmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{kvCommand()}
}

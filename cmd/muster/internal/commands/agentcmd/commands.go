// Package agentcmd implements the agent command, including its signals, logs and PID file, and
// the validate and version commands.
package agentcmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{agentCommand(), validateCommand(), versionCommand()}
}

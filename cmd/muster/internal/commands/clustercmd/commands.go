// Package clustercmd implements the commands that inspect and manage running agents and their
// cluster, such as members, reload and operator.
package clustercmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{
		debugCommand(),
		doctorCommand(),
		forceLeaveCommand(),
		healthCommand(),
		infoCommand(),
		joinCommand(),
		keyringCommand(),
		leaveCommand(),
		maintCommand(),
		membersCommand(),
		monitorCommand(),
		operatorCommand(),
		reloadCommand(),
	}
}

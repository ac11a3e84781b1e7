package clustercmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

func operatorCommand() *cli.Command {
	return &cli.Command{
		Name:    "operator",
		Summary: "Manage Raft and Autopilot, and report usage",
		Examples: []cli.Example{
			{Description: "List the Raft peers and their replication lag", Line: "muster operator raft list-peers"},
			{Description: "Show server health", Line: "muster operator autopilot state"},
		},
		Children: []*cli.Command{autopilotCommand(), raftCommand(), usageCommand()},
	}
}

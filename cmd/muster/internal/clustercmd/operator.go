package clustercmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

func operatorCommand() *cli.Command {
	return &cli.Command{
		Name:    "operator",
		Summary: "Look after the servers of a cluster",
		Examples: []cli.Example{
			{Description: "Who takes part, and who is behind", Line: "muster operator raft list-peers"},
			{Description: "Whether all is well", Line: "muster operator autopilot state"},
		},
		Children: []*cli.Command{autopilotCommand(), raftCommand(), usageCommand()},
	}
}

// Package commands assembles the command tree of the muster binary.
package commands

import (
	"github.com/muster-sd/muster/cmd/muster/internal/aclcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/agentcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/catalogcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/clustercmd"
	"github.com/muster-sd/muster/cmd/muster/internal/democmd"
	"github.com/muster-sd/muster/cmd/muster/internal/kvcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/migratecmd"
	"github.com/muster-sd/muster/cmd/muster/internal/runcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/setupcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/snapshotcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/storecmd"
	"github.com/muster-sd/muster/cmd/muster/internal/tlscmd"
)

// Root returns the complete command tree.
func Root() *cli.Command {
	return cli.Root(
		aclcmd.Commands(),
		agentcmd.Commands(),
		catalogcmd.Commands(),
		clustercmd.Commands(),
		democmd.Commands(),
		kvcmd.Commands(),
		migratecmd.Commands(),
		runcmd.Commands(),
		setupcmd.Commands(),
		snapshotcmd.Commands(),
		storecmd.Commands(),
		tlscmd.Commands(),
	)
}

// Package commands assembles the command tree of the muster binary.
package commands

import (
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/aclcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/agentcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/catalogcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/clustercmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/democmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/kvcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/migratecmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/runcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/setupcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/snapshotcmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/storecmd"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/tlscmd"
)

// Root returns the complete command tree.
func Root() *cli.Command {
	root := cli.Root(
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
	root.Sections = []cli.Section{
		{Title: "Get started", Names: []string{"demo", "agent", "status"}},
		{Title: "Register and discover services", Names: []string{"services", "catalog", "template", "watch", "bridge"}},
		{Title: "Deploy services and control traffic", Names: []string{"drain", "undrain", "consumers", "traffic", "maint"}},
		{Title: "Troubleshoot", Names: []string{"why", "doctor", "dns", "health", "monitor", "info", "rtt", "debug"}},
		{Title: "Store data and coordinate", Names: []string{"kv", "lock", "event", "exec", "etcd", "zookeeper"}},
		{Title: "Set up and configure a cluster", Names: []string{"setup", "validate", "reload", "migrate"}},
		{Title: "Operate a cluster", Names: []string{"members", "join", "leave", "force-leave", "operator", "snapshot"}},
		{Title: "Manage access and encryption", Names: []string{"acl", "login", "logout", "tls", "keygen", "keyring"}},
		{Title: "Other commands", Names: []string{"version", "completion"}},
	}
	return root
}

// Package storecmd implements the etcd, zookeeper and bridge commands.
package storecmd

import (
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/storecmd/importer"
)

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{
		bridgeCommand(),
		{
			Name:     "etcd",
			Summary:  "Inspect the etcd store, or import into it",
			Details:  "These commands use the HTTP API of any agent. To write keys, use an etcd client.",
			Examples: []cli.Example{{Description: "List the keys with a prefix", Line: "muster etcd ls /service/"}},
			Children: []*cli.Command{etcdGetCommand(), importer.EtcdCommand(), etcdLeasesCommand(), etcdListCommand(), etcdStatusCommand()},
		},
		{
			Name:     "zookeeper",
			Summary:  "Inspect the ZooKeeper store, or import into it",
			Details:  "These commands use the HTTP API of any agent. To write znodes, use a ZooKeeper client.",
			Examples: []cli.Example{{Description: "List the top-level znodes", Line: "muster zookeeper ls /"}},
			Children: []*cli.Command{zooKeeperEndSessionCommand(), zooKeeperGetCommand(), importer.ZooKeeperCommand(), zooKeeperListCommand(), zooKeeperSessionsCommand(), zooKeeperStatusCommand()},
		},
	}
}

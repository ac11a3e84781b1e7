// Package storecmd implements the etcd and zookeeper commands.
package storecmd

import "github.com/muster-sd/muster/cmd/muster/internal/cli"

// Commands returns the top-level commands of this package.
func Commands() []*cli.Command {
	return []*cli.Command{
		{
			Name:     "etcd",
			Summary:  "Inspect the etcd store",
			Details:  "These commands use the HTTP API of any agent. To write keys, use an etcd client.",
			Children: []*cli.Command{etcdGetCommand(), etcdLeasesCommand(), etcdListCommand(), etcdStatusCommand()},
		},
		{
			Name:     "zookeeper",
			Summary:  "Inspect the ZooKeeper store",
			Details:  "These commands use the HTTP API of any agent. To write znodes, use a ZooKeeper client.",
			Children: []*cli.Command{zooKeeperGetCommand(), zooKeeperListCommand(), zooKeeperSessionsCommand(), zooKeeperStatusCommand()},
		},
	}
}

// Package importer implements the commands that copy a running etcd or ZooKeeper cluster into
// Muster's stores. kv/imports/DESIGN.md describes the protocol.
package importer

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/kv/znode"
)

const procedure = `The destination store in Muster must be empty when the import begins, and it rejects
clients until the import ends. You can interrupt the command at any time. Running it
again copies only the differences. To complete the import, stop the applications that
write to the source, and run the command with -finish. The command never writes to the
source. With ACLs, use a management token.

`

// EtcdCommand returns "muster etcd import".
func EtcdCommand() *cli.Command {
	return &cli.Command{
		Name:    "import",
		Summary: "Copy a running etcd cluster into the etcd store",
		Details: procedure + "Keys keep their revisions, versions and leases. Past versions, users and roles are not\ncopied.",
		Examples: []cli.Example{
			{Description: "Copy while etcd is in use", Line: "muster etcd import -from=http://10.0.0.5:2379"},
			{Description: "After stopping the writers", Line: "muster etcd import -from=http://10.0.0.5:2379 -finish"},
		},
		New: func() cli.Runner {
			return &runner{path: "/v1/etcd/import", noun: "keys and leases", from: "The client `URL` of an etcd member.", open: openEtcd}
		},
	}
}

// ZooKeeperCommand returns "muster zookeeper import".
func ZooKeeperCommand() *cli.Command {
	return &cli.Command{
		Name:    "import",
		Summary: "Copy a running ZooKeeper ensemble into the ZooKeeper store",
		Details: procedure + `Znodes keep their Stat, ACLs and sequence counters. Sessions, ephemeral znodes and
/zookeeper are not copied. Container and TTL znodes become persistent.`,
		Examples: []cli.Example{
			{Description: "Copy while ZooKeeper is in use", Line: "muster zookeeper import -from=10.0.0.5:2181"},
			{Description: "After stopping the writers", Line: "muster zookeeper import -from=10.0.0.5:2181 -finish"},
		},
		New: func() cli.Runner {
			return &runner{path: "/v1/zookeeper/import", noun: "znodes", from: "The `host:port` of a ZooKeeper server.", open: openZooKeeper, zooKeeper: true}
		},
	}
}

type runner struct {
	path string // the path of the import endpoint in the HTTP API
	noun string // what messages call the items, such as "znodes"
	from string // the help text of the -from flag
	open func(*sourceConfig) (source, error)
	// zooKeeper enables the flags that apply only to an import from ZooKeeper.
	zooKeeper bool

	connection       cli.Connection
	source           sourceFlags
	finish, abort    bool
	ignoreEphemerals bool
	quiet            time.Duration
	root             string
}

func (r *runner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.source.define(flags, r.from)
	flags.BoolVar(&r.finish, "finish", false, "Copy the last differences, verify the copy, and open the store to clients.")
	flags.DurationVar(&r.quiet, "quiet-period", defaultQuietPeriod, "With -finish, the `duration` for which the source's data must stay unchanged, to show that all writers have stopped. It should exceed the longest interval between two writes of any application.")
	if r.zooKeeper {
		flags.StringVar(&r.source.saslFile, "from-sasl-file", "", "A `file` with USER:PASSWORD for a SASL DIGEST-MD5 login at the source.")
		flags.BoolVar(&r.ignoreEphemerals, "ignore-ephemerals", false, "With -finish, succeed although clients still hold ephemeral znodes in the source.")
		flags.StringVar(&r.root, "path", "", "Import only the subtree at this `znode`, which must not exist yet. The rest of the store stays in use.")
	}
	flags.BoolVar(&r.abort, "abort", false, "Cancel an unfinished import: delete the data copied so far, and let clients use the store again.")
}

func (r *runner) Run(streams cli.Streams, _ []string) error {
	switch {
	case r.abort && r.finish:
		return errors.New("-finish and -abort cannot be combined")
	case !r.abort && r.source.address == "":
		return errors.New("-from is required, unless -abort is given")
	}
	config, err := r.connection.Config()
	if err != nil {
		return err
	}
	j := &job{target: newTarget(&r.connection, config, r.path), noun: r.noun, quiet: r.quiet, ignoreEphemerals: r.ignoreEphemerals}
	r.root = strings.TrimSuffix(r.root, "/")
	if r.root != "" && !znode.ValidPath(r.root) {
		return fmt.Errorf(`invalid -path %q: a znode path begins with "/" and has no empty, "." or ".." element`, r.root)
	}
	j.target.root = r.root
	end := streams.Progress(j.progress)
	summary, err := r.execute(j)
	end()
	fmt.Fprint(streams.Out, summary)
	// Replace the CLI's default advice, which is about the Muster agent and not about the source.
	if _, ok := errors.AsType[sourceError](err); ok {
		return cli.WithAdvice(err, "Check the source and the -from flags, then repeat the command.\n")
	}
	return err
}

func (r *runner) execute(j *job) (summary string, err error) {
	stored, err := j.target.list()
	if err != nil {
		return "", err
	}
	if r.abort {
		return j.abort(stored)
	}
	config, err := r.source.load()
	if err != nil {
		return "", err
	}
	config.root = r.root
	j.source, err = r.open(config)
	if err != nil {
		return "", err
	}
	defer j.source.close()
	return j.run(stored, r.finish)
}

package storecmd

import (
	"cmp"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

type zooKeeperNode struct {
	Path, Kind string
	Data       []byte
	TTL        int64
	ACL        []struct{ Scheme, ID, Perms string }
	Stat       struct {
		Czxid, Mzxid, Pzxid, Ctime, Mtime                    int64
		Version, Cversion, Aversion, DataLength, NumChildren int
		EphemeralOwner                                       string
	}
}

func (n *zooKeeperNode) metadata() [][]any {
	s := &n.Stat
	fields := [][]any{
		{"Path", n.Path}, {"Kind", n.Kind}, {"EphemeralOwner", s.EphemeralOwner},
		{"Czxid", formatZxid(s.Czxid)}, {"Mzxid", formatZxid(s.Mzxid)}, {"Pzxid", formatZxid(s.Pzxid)},
		{"Ctime", formatTime(time.UnixMilli(s.Ctime))}, {"Mtime", formatTime(time.UnixMilli(s.Mtime))},
		{"Version", s.Version}, {"Cversion", s.Cversion}, {"Aversion", s.Aversion},
		{"NumChildren", s.NumChildren}, {"DataLength", s.DataLength},
	}
	if n.TTL != 0 {
		fields = append(fields, []any{"TTL", time.Duration(n.TTL) * time.Millisecond})
	}
	for _, g := range n.ACL {
		fields = append(fields, []any{"ACL", g.Scheme + ":" + g.ID + ":" + g.Perms})
	}
	return fields
}

func formatZxid(zxid int64) string { return fmt.Sprintf("%#x", zxid) }

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func zooKeeperListCommand() *cli.Command {
	return &cli.Command{
		Name:      "ls",
		Summary:   "List the children of a znode",
		Arguments: "[ZNODE]",
		MaxArgs:   1,
		Details:   "The default path is /. Children that the token may not read are omitted.",
		Examples:  []cli.Example{{Description: "Show which sessions compete for a lock", Line: "muster zookeeper ls -detailed /locks/billing"}},
		New:       func() cli.Runner { return &zooKeeperListRunner{} },
	}
}

type zooKeeperListRunner struct {
	listView
	detailed bool
}

func (r *zooKeeperListRunner) Define(flags *flag.FlagSet) {
	r.listView.Define(flags)
	flags.BoolVar(&r.detailed, "detailed", false, "Also print the metadata.")
}

func (r *zooKeeperListRunner) Run(streams cli.Streams, args []string) error {
	path := cmp.Or(append(args, "/")...)
	children, err := r.items("/v1/zookeeper/children", url.Values{"path": {path}}, "Children")
	if err != nil {
		return failed(err, "list the znode %q", path)
	}
	r.connection.HintIfFiltered(streams.Err, "read access")
	return table[zooKeeperNode]{
		header: []string{"Path", "Kind", "Size", "Version", "Children", "Session"},
		row: func(n *zooKeeperNode) []any {
			return []any{n.Path, n.Kind, n.Stat.DataLength, n.Stat.Version, n.Stat.NumChildren, n.Stat.EphemeralOwner}
		},
		brief: !r.detailed,
	}.print(streams.Out, r.format, children)
}

func zooKeeperGetCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Summary:   "Print the data of a znode",
		Arguments: "ZNODE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Unprintable bytes are escaped unless -raw is given. A znode whose ACL does not let
world:anyone read it requires a management token.`,
		Examples: []cli.Example{{Description: "Print a znode with its Stat and ACL", Line: "muster zookeeper get -detailed /app/config"}},
		New:      func() cli.Runner { return &zooKeeperGetRunner{} },
	}
}

type zooKeeperGetRunner struct{ valueView }

func (r *zooKeeperGetRunner) Run(streams cli.Streams, args []string) error {
	if err := r.checkFlags(); err != nil {
		return err
	}
	err := show(&r.view, streams.Out, "/v1/zookeeper/node", url.Values{"path": args}, func(n *zooKeeperNode) {
		r.print(streams.Out, n.Data, n.metadata())
	})
	return failed(err, "read the znode %q", args[0])
}

func zooKeeperSessionsCommand() *cli.Command {
	return &cli.Command{
		Name:    "sessions",
		Summary: "List ZooKeeper sessions",
		Details: `The Client and Server columns show the client's address and the Muster server of each
session's latest connection. Requires operator:read.`,
		Examples: []cli.Example{{Description: "List all sessions", Line: "muster zookeeper sessions"}},
		New:      func() cli.Runner { return &zooKeeperSessionsRunner{} },
	}
}

type zooKeeperSessionsRunner struct{ listView }

func (r *zooKeeperSessionsRunner) Run(streams cli.Streams, _ []string) error {
	sessions, err := r.items("/v1/zookeeper/sessions", url.Values{}, "Sessions")
	if err != nil {
		return failed(err, "list the ZooKeeper sessions")
	}
	type session struct {
		ID, Client, Server  string
		Timeout, Ephemerals int64
		Created             time.Time
	}
	return table[session]{
		header: []string{"ID", "Client", "Server", "Timeout", "Ephemerals", "Created"},
		row: func(s *session) []any {
			return []any{s.ID, s.Client, s.Server, time.Duration(s.Timeout) * time.Millisecond, s.Ephemerals, formatTime(s.Created)}
		},
	}.print(streams.Out, r.format, sessions)
}

func zooKeeperEndSessionCommand() *cli.Command {
	return &cli.Command{
		Name: "end-session", Summary: "End a ZooKeeper session and release its locks", Arguments: "ID", MinArgs: 1, MaxArgs: 1,
		Details: `The session's ephemeral znodes are deleted at once, so another client can acquire its
locks. First make sure that the session's client has stopped the work that those locks
protect. Requires operator:write.`,
		Examples: []cli.Example{{Description: "End the session of a hung lock holder", Line: "muster zookeeper end-session 0x2a"}},
		New:      func() cli.Runner { return &zooKeeperEndSession{} },
	}
}

type zooKeeperEndSession struct{ writer }

func (r *zooKeeperEndSession) Run(streams cli.Streams, args []string) error {
	existed, err := r.send(http.MethodDelete, "/v1/zookeeper/session/"+url.PathEscape(args[0]), nil)
	if err == nil && !existed {
		err = errNotFound
	}
	if err == nil {
		fmt.Fprintf(streams.Out, "Ended session %s.\n", args[0])
	}
	return failed(err, "end the session %q", args[0])
}

func zooKeeperStatusCommand() *cli.Command {
	return &cli.Command{
		Name:    "status",
		Summary: "Show the zxid and size of the ZooKeeper store",
		Details: `The Bytes field of the output is the size that counts against zookeeper.quota_bytes.
Requires operator:read.`,
		Examples: []cli.Example{{Description: "Show the status", Line: "muster zookeeper status"}},
		New:      func() cli.Runner { return &zooKeeperStatusRunner{} },
	}
}

type zooKeeperStatusRunner struct{ view }

func (r *zooKeeperStatusRunner) Run(streams cli.Streams, _ []string) error {
	type status struct {
		ImportingPath                                   string
		InUse, Importing                                bool
		Zxid, Nodes, Ephemerals, Sessions, Bytes, Quota int64
	}
	err := show(&r.view, streams.Out, "/v1/zookeeper/status", url.Values{}, func(s *status) {
		printFields(streams.Out, [][]any{
			{"InUse", s.InUse}, {"Zxid", formatZxid(s.Zxid)}, {"Nodes", s.Nodes},
			{"Ephemerals", s.Ephemerals}, {"Sessions", s.Sessions}, {"Bytes", s.Bytes}, {"Quota", s.Quota},
		})
		if s.ImportingPath != "" {
			fmt.Fprintf(streams.Out, "An unfinished import keeps the subtree %s closed.\n", s.ImportingPath)
		}
		if s.Importing {
			fmt.Fprintln(streams.Out, importNotice)
		}
	})
	return failed(err, "read the status of the ZooKeeper store")
}

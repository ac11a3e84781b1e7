package storecmd

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

type etcdKey struct {
	Key, Lease                                 string
	KeyBase64, Value                           []byte
	Size, CreateRevision, ModRevision, Version int64
}

func (k *etcdKey) name() string { return cmp.Or(string(k.KeyBase64), k.Key) }

func etcdListCommand() *cli.Command {
	return &cli.Command{
		Name:      "ls",
		Summary:   "List etcd keys",
		Arguments: "[ETCD_PREFIX]",
		MaxArgs:   1,
		Details:   "The token needs read permission on the whole prefix. Unprintable bytes are escaped.",
		Examples:  []cli.Example{{Description: "List keys with their sizes and leases", Line: "muster etcd ls -detailed /service/"}},
		New:       func() cli.Runner { return &etcdListRunner{} },
	}
}

type etcdListRunner struct {
	listView
	detailed bool
}

func (r *etcdListRunner) Define(flags *flag.FlagSet) {
	r.listView.Define(flags)
	flags.BoolVar(&r.detailed, "detailed", false, "Also print the metadata.")
}

func (r *etcdListRunner) Run(streams cli.Streams, args []string) error {
	keys, err := r.items("/v1/etcd/keys", url.Values{"prefix": args}, "Keys")
	if err != nil {
		return failed(err, "list the etcd keys")
	}
	return table[etcdKey]{
		header: []string{"Key", "Size", "Version", "ModRevision", "Lease"},
		row:    func(k *etcdKey) []any { return []any{k.name(), k.Size, k.Version, k.ModRevision, k.Lease} },
		brief:  !r.detailed,
	}.print(streams.Out, r.format, keys)
}

func etcdGetCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Summary:   "Print the value of an etcd key",
		Arguments: "ETCD_KEY",
		MinArgs:   1,
		MaxArgs:   1,
		Details:   "Unprintable bytes are escaped unless -raw is given.",
		Examples: []cli.Example{
			{Description: "Print the current value", Line: "muster etcd get /service/db/leader"},
			{Description: "Print an earlier version", Line: "muster etcd get -detailed -revision=42 /service/db/leader"},
		},
		New: func() cli.Runner { return &etcdGetRunner{} },
	}
}

type etcdGetRunner struct {
	valueView
	revision uint64
}

func (r *etcdGetRunner) Define(flags *flag.FlagSet) {
	r.valueView.Define(flags)
	flags.Uint64Var(&r.revision, "revision", 0, "Read the key at this `revision`. Default: the current one.")
}

func (r *etcdGetRunner) Run(streams cli.Streams, args []string) error {
	if err := r.checkFlags(); err != nil {
		return err
	}
	parameters := url.Values{"key": args, "revision": {strconv.FormatUint(r.revision, 10)}}
	err := show(&r.view, streams.Out, "/v1/etcd/key", parameters, func(k *etcdKey) {
		r.print(streams.Out, k.Value, [][]any{
			{"Key", k.name()}, {"CreateRevision", k.CreateRevision}, {"ModRevision", k.ModRevision},
			{"Version", k.Version}, {"Lease", k.Lease}, {"Size", k.Size},
		})
	})
	if errors.Is(err, errNotFound) && strings.Contains(args[0], `\`) {
		err = fmt.Errorf(`%w; escapes such as \xff are not decoded, so quote the key as $'...' in Bash or Zsh`, err)
	}
	return failed(err, "read the etcd key %q", args[0])
}

func etcdLeasesCommand() *cli.Command {
	return &cli.Command{
		Name:     "leases",
		Summary:  "List etcd leases",
		Details:  "Shows the granted TTL and the number of attached keys. Requires operator:read.",
		Examples: []cli.Example{{Description: "List all leases", Line: "muster etcd leases"}},
		New:      func() cli.Runner { return &etcdLeasesRunner{} },
	}
}

type etcdLeasesRunner struct{ listView }

func (r *etcdLeasesRunner) Run(streams cli.Streams, _ []string) error {
	leases, err := r.items("/v1/etcd/leases", url.Values{}, "Leases")
	if err != nil {
		return failed(err, "list the etcd leases")
	}
	type lease struct {
		ID        string
		TTL, Keys int64
	}
	return table[lease]{
		header: []string{"ID", "TTL", "Keys"},
		row:    func(l *lease) []any { return []any{l.ID, strconv.FormatInt(l.TTL, 10) + "s", l.Keys} },
	}.print(streams.Out, r.format, leases)
}

func etcdStatusCommand() *cli.Command {
	return &cli.Command{
		Name:    "status",
		Summary: "Show the revision, size and alarms of the etcd store",
		Details: `The Bytes field of the output is the size that counts against the store's quota. It
includes old versions of keys. Requires operator:read.`,
		Examples: []cli.Example{{Description: "Show the status", Line: "muster etcd status"}},
		New:      func() cli.Runner { return &etcdStatusRunner{} },
	}
}

type etcdStatusRunner struct{ view }

func (r *etcdStatusRunner) Run(streams cli.Streams, _ []string) error {
	type status struct {
		InUse, Importing                                                bool
		Revision, CompactRevision, Keys, Versions, Leases, Bytes, Quota int64
		Alarms                                                          []string
	}
	err := show(&r.view, streams.Out, "/v1/etcd/status", url.Values{}, func(s *status) {
		fields := [][]any{
			{"InUse", s.InUse}, {"Revision", s.Revision}, {"CompactRevision", s.CompactRevision}, {"Keys", s.Keys},
			{"Versions", s.Versions}, {"Leases", s.Leases}, {"Alarms", strings.Join(s.Alarms, ", ")}, {"Bytes", s.Bytes},
		}
		if s.Quota > 0 { // the quota is unknown until the store's first write
			fields = append(fields, []any{"Quota", s.Quota})
		}
		printFields(streams.Out, fields)
		if s.Importing {
			fmt.Fprintln(streams.Out, importNotice)
		}
	})
	return failed(err, "read the status of the etcd store")
}

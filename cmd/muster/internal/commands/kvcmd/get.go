package kvcmd

import (
	"cmp"
	"encoding/base64"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/charset"
)

func kvGetCommand() *cli.Command {
	return &cli.Command{
		Name:      "get",
		Summary:   "Read a key or list the keys under a prefix",
		Arguments: "[KEY]",
		MaxArgs:   1,
		Details: `With -recurse or -keys, an omitted KEY or "/" means all keys. If KEY begins with a slash
and matches nothing, the command looks it up again without the slash. With -format=json,
the output includes metadata and values are base64-encoded, as in the HTTP API.`,
		Examples: []cli.Example{
			{Description: "Read a value", Line: "muster kv get service/limit"},
			{Description: "Include indexes, flags and the lock session", Line: "muster kv get -detailed service/limit"},
			{Description: "Read all keys and values under a prefix", Line: "muster kv get -recurse service/"},
			{Description: "List the keys one level below a prefix", Line: "muster kv get -keys service/"},
		},
		New: func() cli.Runner { return &kvGetRunner{} },
	}
}

type kvGetRunner struct {
	connection cli.Connection
	base64     bool
	detailed   bool
	keys       bool
	recurse    bool
	separator  string
	format     cli.Format
}

func (r *kvGetRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.base64, "base64", false, "Print values in base64.")
	flags.BoolVar(&r.detailed, "detailed", false, "Also print indexes, flags and the lock session.")
	flags.BoolVar(&r.keys, "keys", false, "Print only key names, up to the next separator. With -recurse, print full names.")
	flags.BoolVar(&r.recurse, "recurse", false, "Print every key that begins with KEY.")
	flags.StringVar(&r.separator, "separator", "/", "The `string` that separates key levels for -keys.")
	r.format.Define(flags)
}

func (r *kvGetRunner) Run(streams cli.Streams, args []string) error {
	key := ""
	if len(args) > 0 {
		key = args[0]
	}
	if key == "" && !r.keys && !r.recurse {
		return fmt.Errorf("missing KEY argument; use -recurse or -keys to read all keys")
	}
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	if !r.keys && r.format != cli.FormatJSON && !cli.IsTerminal(streams.Out) {
		streams.Out = cli.Verbatim(streams.Out) // scripts need the exact values
	}
	switch {
	case r.keys:
		return r.printNames(streams, keys, cli.ReadPrefix(key))
	case r.recurse:
		return r.printTree(streams, keys, cli.ReadPrefix(key))
	default:
		return r.printOne(streams.Out, keys, key)
	}
}

func (r *kvGetRunner) printNames(streams cli.Streams, keys *cli.KVClient, prefix string) error {
	separator := r.separator
	if r.recurse {
		separator = ""
	}
	names, err := keys.Keys(prefix, separator)
	if err != nil {
		return fmt.Errorf("cannot list the keys under %q: %w", prefix, err)
	}
	r.connection.HintFiltered(streams.Err, len(names), "key:read")
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, cli.NonNil(names))
	}
	for _, name := range names {
		fmt.Fprintln(streams.Out, name)
	}
	return nil
}

func (r *kvGetRunner) printTree(streams cli.Streams, keys *cli.KVClient, prefix string) error {
	w := streams.Out
	pairs, err := keys.List(prefix)
	if err != nil {
		return fmt.Errorf("cannot read the keys under %q: %w", prefix, err)
	}
	r.connection.HintFiltered(streams.Err, len(pairs), "key:read")
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(w, cli.NonNil(pairs))
	}
	for i, pair := range pairs {
		if !r.detailed {
			fmt.Fprintf(w, "%s:%s\n", pair.Key, r.value(pair))
			continue
		}
		if i > 0 {
			fmt.Fprintln(w)
		}
		r.printDetails(w, pair)
	}
	return nil
}

func (r *kvGetRunner) printOne(w io.Writer, keys *cli.KVClient, key string) error {
	pair, err := keys.Get(key)
	switch {
	case err != nil:
		return fmt.Errorf("cannot read the key %q: %w", key, err)
	case pair == nil:
		return fmt.Errorf("key not found: %s", key)
	case r.format == cli.FormatJSON:
		return cli.PrintJSON(w, pair)
	case r.detailed:
		r.printDetails(w, pair)
	default:
		fmt.Fprintln(w, r.value(pair))
	}
	return nil
}

// printDetails prints all fields of an entry. The value is last because it may span lines.
func (r *kvGetRunner) printDetails(w io.Writer, pair *api.KVPair) {
	rows := [][]string{
		{"CreateIndex", strconv.FormatUint(pair.CreateIndex, 10)},
		{"Flags", strconv.FormatUint(pair.Flags, 10)},
		{"Key", pair.Key},
		{"LockIndex", strconv.FormatUint(pair.LockIndex, 10)},
		{"ModifyIndex", strconv.FormatUint(pair.ModifyIndex, 10)},
		{"Session", cmp.Or(pair.Session, "-")},
		{"Value", r.value(pair)},
	}
	width := len("CreateIndex") + cli.WideGap
	for _, row := range rows {
		fmt.Fprintf(w, "%-*s%s\n", width, row[0], row[1])
	}
}

func (r *kvGetRunner) value(pair *api.KVPair) string {
	if r.base64 {
		return base64.StdEncoding.EncodeToString(pair.Value)
	}
	return string(pair.Value)
}

// decodeBase64 reads a value that was given in base64.
func decodeBase64(text []byte) ([]byte, error) {
	text, err := charset.Decode(text)
	if err != nil {
		return nil, fmt.Errorf("the data is not base64: %w", err)
	}
	value, err := base64.StdEncoding.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		return nil, fmt.Errorf("the data is not base64: %w", err)
	}
	return value, nil
}

package kvcmd

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func kvDiffCommand() *cli.Command {
	return &cli.Command{
		Name:      "diff",
		Summary:   "Compare two versions of a key, or of the keys under a prefix",
		Arguments: "KEY",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Without flags, shows the latest change in the key's history. A version is a modify index
or a timestamp such as 2026-01-31T12:00:00Z.

If KEY ends with a slash, all keys under that prefix are compared, and -from is required.`,
		Examples: []cli.Example{
			{Description: "Show the latest change", Line: "muster kv diff service/limit"},
			{Description: "Show the changes since index 123", Line: "muster kv diff -from=123 service/limit"},
			{Description: "Show the changes under a prefix", Line: "muster kv diff -from=123 service/"},
			{Description: "Compare two points in time", Line: "muster kv diff -from=2026-01-31T12:00:00Z -to=2026-01-31T13:00:00Z service/limit"},
		},
		New: func() cli.Runner { return &kvDiffRunner{} },
	}
}

type kvDiffRunner struct {
	connection cli.Connection
	from, to   string
}

func (r *kvDiffRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.StringVar(&r.from, "from", "", "The older `version`. Default: the version preceding -to.")
	flags.StringVar(&r.to, "to", "", "The newer `version`. Default: the current value.")
}

func (r *kvDiffRunner) Run(streams cli.Streams, args []string) error {
	key := args[0]
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	from := r.from
	if from == "" && isPrefix(key) {
		return fmt.Errorf("%q is a prefix, so specify the older version with -from", key)
	}
	if from == "" {
		if from, err = r.defaultFrom(keys, key); err != nil {
			return err
		}
	}
	older, err := readAt(keys, key, from)
	if err != nil {
		return err
	}
	newer, err := readAt(keys, key, r.to)
	if err != nil {
		return err
	}
	r.connection.HintIfFiltered(streams.Err, "key:read")
	return printDiff(streams, key, older, newer)
}

func isPrefix(key string) bool { return strings.HasSuffix(key, "/") }

// defaultFrom returns the default of -from. It finds the key's latest change at or before the
// version in -to, and returns the index just before that change.
func (r *kvDiffRunner) defaultFrom(keys *cli.KVClient, key string) (string, error) {
	changes, err := readHistory(keys, key)
	if err != nil {
		return "", err
	}
	index, noIndex := strconv.ParseUint(r.to, 10, 64)
	at, noTime := time.Parse(time.RFC3339, r.to)
	for _, c := range changes {
		isAfterTo := (noIndex == nil && c.Index > index) || (noTime == nil && c.Time.After(at))
		if isAfterTo || c.Index < 2 {
			continue
		}
		return strconv.FormatUint(c.Index-1, 10), nil
	}
	if cut := historyCut(keys); cut != "" {
		return "", fmt.Errorf("no change of %s found up to that version%s", key, cut)
	}
	return "", fmt.Errorf("no history found for %s up to that version; specify the older version with -from", key)
}

// readAt returns a key, or the keys under a prefix, by name. version is an index, a time, or "" for
// now. The result is empty if no such key existed then.
func readAt(s *cli.KVClient, key, version string) (map[string]*api.KVPair, error) {
	parameters, name := url.Values{}, key
	if version != "" {
		parameters.Set("at", version)
	}
	if isPrefix(key) {
		parameters.Set("recurse", "")
		name = cli.ReadPrefix(key)
	}
	var pairs []*api.KVPair
	if err := s.Do("GET", name, parameters, nil, &pairs); err != nil {
		return nil, fmt.Errorf("cannot read that version of the key %q: %w", key, err)
	}
	found := make(map[string]*api.KVPair, len(pairs))
	for _, pair := range pairs {
		found[pair.Key] = pair
	}
	return found, nil
}

// printDiff prints the differences of each key whose value differs between two results of [readAt].
func printDiff(streams cli.Streams, key string, older, newer map[string]*api.KVPair) error {
	all := maps.Clone(older)
	maps.Copy(all, newer)
	if len(all) == 0 {
		return fmt.Errorf("%q exists in neither version; a name is treated as a prefix only if it ends with a slash", key)
	}
	describe := func(name string, p *api.KVPair) (string, []byte) {
		if p == nil {
			return name + " (absent)", nil
		}
		return fmt.Sprintf("%s (index %d)", name, p.ModifyIndex), p.Value
	}
	changed := false
	for _, name := range slices.Sorted(maps.Keys(all)) {
		was, before := describe(name, older[name])
		is, after := describe(name, newer[name])
		if older[name] == nil || newer[name] == nil || !bytes.Equal(before, after) {
			changed = true
			fmt.Fprint(streams.Out, cli.Diff(was, before, is, after))
		}
	}
	switch {
	case changed:
	case isPrefix(key):
		fmt.Fprintf(streams.Out, "The values under %s are unchanged.\n", key)
	default:
		fmt.Fprintf(streams.Out, "The value of %s is unchanged.\n", key)
	}
	return nil
}

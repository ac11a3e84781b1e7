package kvcmd

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func kvHistoryCommand() *cli.Command {
	return &cli.Command{
		Name:      "history",
		Summary:   "Show the change history of a key",
		Arguments: "KEY",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Lists the changes that the responding server retains, newest first. To read an old value
in full, request /v1/kv/KEY?raw&at=INDEX from the HTTP API.`,
		Examples: []cli.Example{
			{Description: "List the changes of a key", Line: "muster kv history service/limit"},
			{Description: "Show the latest change", Line: "muster kv diff service/limit"},
		},
		New: func() cli.Runner { return &kvHistoryRunner{} },
	}
}

type kvHistoryRunner struct {
	connection cli.Connection
	format     cli.Format
}

func (r *kvHistoryRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	r.format.Define(flags)
}

// keyChange is one change of a key.
type keyChange struct {
	Index   uint64
	Time    time.Time
	Op      string
	Value   []byte
	Flags   uint64
	Session string
	By      cli.Origin
	Purged  bool `json:",omitempty"`
}

func readHistory(s *cli.KVClient, key string) (changes []keyChange, err error) {
	err = s.Do("GET", key, url.Values{"history": {""}}, nil, &changes)
	if err != nil {
		err = fmt.Errorf("cannot read the history of the key %q: %w", key, err)
	}
	return changes, err
}

func (r *kvHistoryRunner) Run(streams cli.Streams, args []string) error {
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	changes, err := readHistory(keys, args[0])
	if err != nil {
		return err
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, cli.NonNil(changes))
	}
	if len(changes) == 0 {
		return fmt.Errorf("no history found for %s", args[0])
	}
	rows := [][]string{{"Index", "Time", "Op", "Value", "By"}}
	for _, c := range changes {
		rows = append(rows, []string{strconv.FormatUint(c.Index, 10), c.Time.Format("2006-01-02T15:04:05.000Z07:00"), c.Op, shortValue(&c), c.By.String()})
	}
	cli.PrintTable(streams.Out, rows, cli.TableGap)
	return nil
}

// shortValue returns the value, truncated and quoted.
func shortValue(c *keyChange) string {
	if c.Purged {
		return "(purged)"
	}
	if c.Value == nil {
		return "-"
	}
	const most = 40
	text := strconv.Quote(string(c.Value[:min(len(c.Value), most)]))
	if len(c.Value) > most {
		text += "..."
	}
	return text
}

func kvDiffCommand() *cli.Command {
	return &cli.Command{
		Name:      "diff",
		Summary:   "Compare two versions of a key",
		Arguments: "KEY",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Without flags, shows the latest change in the key's history. A version is a modify index
or a timestamp such as 2026-01-31T12:00:00Z.`,
		Examples: []cli.Example{
			{Description: "Show the latest change", Line: "muster kv diff service/limit"},
			{Description: "Show the changes since index 123", Line: "muster kv diff -from=123 service/limit"},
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
	r.connection.Define(flags)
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
	return printDiff(streams.Out, key, older, newer)
}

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
	return "", fmt.Errorf("no history found for %s up to that version; specify the older version with -from", key)
}

// readAt returns the key as it was at version, which is an index, a time, or "" for now. It returns
// nil if the key did not exist then.
func readAt(s *cli.KVClient, key, version string) (*api.KVPair, error) {
	parameters := url.Values{}
	if version != "" {
		parameters.Set("at", version)
	}
	var pairs []*api.KVPair
	if err := s.Do("GET", key, parameters, nil, &pairs); err != nil {
		return nil, fmt.Errorf("cannot read that version of the key %q: %w", key, err)
	}
	if len(pairs) == 0 {
		return nil, nil
	}
	return pairs[0], nil
}

// printDiff prints the differing lines as one unified diff hunk.
func printDiff(w io.Writer, key string, older, newer *api.KVPair) error {
	describe := func(p *api.KVPair) (string, []byte) {
		if p == nil {
			return "absent", nil
		}
		return fmt.Sprintf("index %d", p.ModifyIndex), p.Value
	}
	was, before := describe(older)
	is, after := describe(newer)
	if was == is || (bytes.Equal(before, after) && older != nil && newer != nil) {
		fmt.Fprintf(w, "The value of %s is unchanged.\n", key)
		return nil
	}
	fmt.Fprintf(w, "--- %s (%s)\n+++ %s (%s)\n", key, was, key, is)
	if !utf8.Valid(before) || !utf8.Valid(after) {
		fmt.Fprintf(w, "Binary value changed from %d to %d bytes.\n", len(before), len(after))
		return nil
	}
	a, b := linesOf(before), linesOf(after)
	same := 0
	for same < min(len(a), len(b)) && a[same] == b[same] {
		same++
	}
	end := 0
	for end < min(len(a), len(b))-same && a[len(a)-1-end] == b[len(b)-1-end] {
		end++
	}
	fmt.Fprintf(w, "@@ -%d,%d +%d,%d @@\n", same+1, len(a)-same-end, same+1, len(b)-same-end)
	for _, line := range a[same : len(a)-end] {
		fmt.Fprintf(w, "-%s\n", cli.Printable(line))
	}
	for _, line := range b[same : len(b)-end] {
		fmt.Fprintf(w, "+%s\n", cli.Printable(line))
	}
	return nil
}

// linesOf splits text into lines, without terminators.
func linesOf(text []byte) []string {
	if len(text) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
}

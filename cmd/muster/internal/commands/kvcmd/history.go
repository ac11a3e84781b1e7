package kvcmd

import (
	"flag"
	"fmt"
	"net/url"
	"strconv"
	"time"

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

// historyCut returns a clause that says where the server's history begins, according to the last
// call of [readHistory]. It returns "" if the history is complete.
func historyCut(keys *cli.KVClient) string {
	if keys.HistoryFrom <= 1 {
		return ""
	}
	return fmt.Sprintf(": the retained history begins at index %d, and earlier changes are only in the audit log or in backups", keys.HistoryFrom)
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
	cut := historyCut(keys)
	if len(changes) == 0 && r.format != cli.FormatJSON {
		return fmt.Errorf("no history found for %s%s", args[0], cut)
	}
	if cut != "" {
		defer fmt.Fprintf(streams.Err, "The list may be incomplete%s.\n", cut)
	}
	if r.format == cli.FormatJSON {
		return cli.PrintJSON(streams.Out, cli.NonNil(changes))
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

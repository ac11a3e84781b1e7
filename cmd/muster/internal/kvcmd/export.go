package kvcmd

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// kvEntry is a key as it stands in an export.
type kvEntry struct {
	Key   string `json:"key"`
	Flags uint64 `json:"flags"`
	Value string `json:"value"` // base64
}

func kvExportCommand() *cli.Command {
	return &cli.Command{
		Name:      "export",
		Summary:   "Print a tree of keys as JSON, for import",
		Arguments: "[PREFIX]",
		MaxArgs:   1,
		Details: `Without PREFIX, every key there is. Locks and indexes are not part of an export.
Entries are printed while they arrive: if the command fails half way, so does
reading what it printed.`,
		Examples: []cli.Example{
			{Description: "A tree", Line: "muster kv export service/ > service.json"},
			{Description: "From one cluster into another", Line: "muster kv export | muster kv import -http-addr=192.0.2.1:8500 -"},
		},
		New: func() cli.Runner { return &kvExportRunner{} },
	}
}

type kvExportRunner struct{ connection cli.Connection }

func (r *kvExportRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
}

func (r *kvExportRunner) Run(streams cli.Streams, args []string) error {
	prefix := ""
	if len(args) > 0 {
		prefix = cli.ReadPrefix(args[0])
	}
	end := func() {}
	if !cli.IsTerminal(streams.Out) { // where one sees how far it is
		end = streams.Progress(func() string { return "Read " + cli.Megabytes(r.connection.Received.Load()) })
	}
	out := bufio.NewWriter(streams.Out)
	err := r.export(out, prefix, streams.Err)
	end()
	if flushed := out.Flush(); err == nil {
		err = flushed
	}
	if err != nil {
		return fmt.Errorf("cannot export the keys under %q: %w", prefix, err)
	}
	return nil
}

func (r *kvExportRunner) export(w io.Writer, prefix string, notices io.Writer) error {
	pairs, err := r.connection.Open(context.Background(), "/v1/kv/"+cli.EscapePath(prefix), url.Values{"recurse": {""}})
	var status api.StatusError
	switch {
	case errors.As(err, &status) && status.Code == http.StatusNotFound && status.Body == "":
		explainSlash(notices, prefix)
		_, err := fmt.Fprintln(w, "[]") // there is no such key
		return err
	case err != nil:
		return err
	}
	defer pairs.Close()
	return exportPairs(w, pairs, r.checkName)
}

// checkName refuses a key that JSON cannot name: what is not UTF-8 arrives as U+FFFD, and
// would be imported as another key. There may be a key that really has that character.
func (r *kvExportRunner) checkName(key string) error {
	if !strings.ContainsRune(key, utf8.RuneError) {
		return nil
	}
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	if pair, err := keys.Get(key); err != nil || pair != nil && pair.Key == key {
		return err
	}
	return fmt.Errorf("the key %q has bytes that are not UTF-8 where it shows U+FFFD, and JSON cannot hold them: "+
		"rename it, export other prefixes, or save everything with muster snapshot save", key)
}

// exportPairs turns the agent's list of keys into an export, one at a time. It ends at the
// first name that check refuses.
func exportPairs(w io.Writer, pairs io.Reader, check func(key string) error) error {
	decoder := json.NewDecoder(pairs)
	if err := expectDelim(decoder, '['); err != nil {
		return err
	}
	before := "[\n\t"
	for decoder.More() {
		var pair api.KVPair
		if err := decoder.Decode(&pair); err != nil {
			return cutShort(err)
		}
		if err := check(pair.Key); err != nil {
			return err
		}
		entry := kvEntry{Key: pair.Key, Flags: pair.Flags, Value: base64.StdEncoding.EncodeToString(pair.Value)}
		text, err := json.MarshalIndent(entry, "\t", "\t")
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(w, "%s%s", before, text); err != nil {
			return err
		}
		before = ",\n\t"
	}
	if err := expectDelim(decoder, ']'); err != nil {
		return err
	}
	end := "\n]\n"
	if strings.HasPrefix(before, "[") {
		end = "[]\n"
	}
	_, err := io.WriteString(w, end)
	return err
}

// expectDelim reads one bracket.
func expectDelim(decoder *json.Decoder, want json.Delim) error {
	token, err := decoder.Token()
	switch {
	case err != nil:
		return cutShort(err)
	case token != want:
		return fmt.Errorf("expected %s, got %v", want, token)
	}
	return nil
}

// cutShort names the end of a text that is not complete.
func cutShort(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

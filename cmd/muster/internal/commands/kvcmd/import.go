package kvcmd

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/charset"
	"github.com/muster-sd/muster/internal/text/jsonfault"
)

func kvImportCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Summary:   "Import keys from a JSON export",
		Arguments: "DATA",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `DATA is literal JSON, @FILE to read a file, or - to read standard input. Keys are
written in order and overwrite existing keys. The import stops at the first error and is
not rolled back.

A file is validated first, so a malformed file changes nothing. Input from a pipe is
imported up to the first malformed entry.`,
		Examples: []cli.Example{
			{Description: "Read the data from a file", Line: "muster kv import @service.json"},
			{Description: "Import under another prefix", Line: "muster kv import -prefix=copy/ @service.json"},
		},
		New: func() cli.Runner { return &kvImportRunner{} },
	}
}

type kvImportRunner struct {
	connection cli.Connection
	prefix     string
	// lastKey is the most recently written key.
	lastKey string
	// warning is the warning about the first imported key whose leading slash hides other keys from
	// reads, or "". See [hiddenByWrite].
	warning string
}

func (r *kvImportRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.prefix, "prefix", "", "Prepend this `prefix` and a slash to every key.")
}

func (r *kvImportRunner) Run(streams cli.Streams, args []string) error {
	if r.prefix != "" && !strings.HasSuffix(r.prefix, "/") {
		r.prefix += "/"
	}
	if isFileName(args[0]) {
		return fmt.Errorf("%q is a file name, not JSON: did you mean @%s?", args[0], args[0])
	}
	data, name, err := cli.OpenData(args[0], streams.In)
	if err != nil {
		return err
	}
	defer data.Close()
	if good, err := checkFile(data); err != nil {
		return importError(err, name, good, 0)
	}
	keys, err := connectForChange(&r.connection)
	if err != nil {
		return err
	}
	var imported atomic.Int64
	end := func() {}
	if !cli.IsTerminal(streams.Out) { // on a terminal, the output itself shows progress
		end = streams.Progress(func() string { return fmt.Sprintf("Imported %d keys", imported.Load()) })
	}
	err = eachEntry(data, func(pair *api.KVPair) error {
		if err := r.write(keys, pair); err != nil {
			return err
		}
		fmt.Fprintf(streams.Out, "Imported: %s\n", pair.Key)
		imported.Add(1)
		return nil
	})
	end()
	if r.warning != "" {
		fmt.Fprintln(streams.Err, r.warning)
	}
	if err != nil {
		return importError(err, name, imported.Load(), imported.Load())
	}
	return nil
}

// importError returns the error for an entry that could not be imported from the source called
// name. good is the number of valid entries before it, and written is the number of keys that were
// already written.
func importError(err error, name string, good, written int64) error {
	if errors.Is(err, charset.ErrNotUTF8) {
		err = charset.ErrNotUTF8 // report the text encoding error alone, without JSON context
	}
	return fmt.Errorf("cannot import entry %d of %s: %w; keys already written: %d", good+1, name, err, written)
}

// isFileName reports whether an argument that should be JSON is the name of a file instead.
func isFileName(argument string) bool {
	if argument == "-" || strings.HasPrefix(argument, "@") || json.Valid([]byte(argument)) {
		return false
	}
	info, err := os.Stat(argument)
	return err == nil && !info.IsDir()
}

// checkFile validates all entries in data and then rewinds it, if data is seekable. Otherwise it
// does nothing. good is the number of valid entries before any error.
func checkFile(data io.Reader) (good int64, err error) {
	file, ok := data.(io.Seeker)
	if !ok {
		return 0, nil
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return 0, nil // a pipe; its entries are checked as they are imported
	}
	if err := eachEntry(data, func(*api.KVPair) error { good++; return nil }); err != nil {
		return good, err
	}
	_, err = file.Seek(0, io.SeekStart)
	return good, err
}

// write stores one entry, with -prefix prepended to its key.
func (r *kvImportRunner) write(keys *cli.KVClient, pair *api.KVPair) error {
	pair.Key = r.prefix + pair.Key
	if pair.Key == "" {
		return fmt.Errorf("the key must not be empty")
	}
	var hidden string
	if r.warning == "" {
		hidden = hiddenByWrite(keys, pair.Key, r.lastKey)
	}
	if _, err := keys.Put(pair, url.Values{}); err != nil {
		return fmt.Errorf("cannot write the key %q: %w", pair.Key, err)
	}
	r.lastKey = pair.Key
	if hidden != "" {
		r.warning = hiddenWarning(pair.Key, hidden)
	}
	return nil
}

// eachEntry streams an export and calls do for each entry.
func eachEntry(data io.Reader, do func(*api.KVPair) error) error {
	decoder := json.NewDecoder(charset.NewReader(data))
	if err := expectDelim(decoder, '['); err != nil {
		return fmt.Errorf("the data is not a JSON array: %w", err)
	}
	for decoder.More() {
		var text json.RawMessage
		var entry kvEntry
		err := decoder.Decode(&text)
		if err == nil {
			err = jsonfault.Explain(json.Unmarshal(text, &entry), text)
		}
		if err != nil {
			return fmt.Errorf("expected an object with key, flags and value: %w", unexpectedEOF(err))
		}
		value, err := base64.StdEncoding.DecodeString(entry.Value)
		if err != nil {
			return fmt.Errorf("the value of the key %q is not base64: %w", entry.Key, err)
		}
		if err := do(&api.KVPair{Key: entry.Key, Flags: entry.Flags, Value: value}); err != nil {
			return err
		}
	}
	if err := expectDelim(decoder, ']'); err != nil {
		return fmt.Errorf("unterminated JSON array: %w", err)
	}
	if _, err := decoder.Token(); err != io.EOF {
		return fmt.Errorf("unexpected data after the JSON array")
	}
	return nil
}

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

	"github.com/muster-sd/muster/agent/charset"
	"github.com/muster-sd/muster/agent/jsonfault"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func kvImportCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Summary:   "Write the keys of an export",
		Arguments: "DATA",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `DATA is @FILE for what is in a file, - for standard input, or the JSON itself.
Keys are written one after the other, over what is there; the first that fails
ends the command, and those before it stay written. A file is read to its end first,
so that a damaged one changes nothing. Of a pipe, what stands before the damage is
written.`,
		Examples: []cli.Example{
			{Description: "A file", Line: "muster kv import @service.json"},
			{Description: "Below another key", Line: "muster kv import -prefix=copy/ @service.json"},
		},
		New: func() cli.Runner { return &kvImportRunner{} },
	}
}

type kvImportRunner struct {
	connection cli.Connection
	prefix     string
}

func (r *kvImportRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.prefix, "prefix", "", "Put this `key` and a slash before every key.")
}

func (r *kvImportRunner) Run(streams cli.Streams, args []string) error {
	if r.prefix != "" && !strings.HasSuffix(r.prefix, "/") {
		r.prefix += "/"
	}
	if isFileName(args[0]) {
		return fmt.Errorf("%q is no JSON, but there is a file of this name: did you mean @%s?", args[0], args[0])
	}
	data, name, err := cli.OpenData(args[0], streams.In)
	if err != nil {
		return err
	}
	defer data.Close()
	if good, err := checkFile(data); err != nil {
		return importError(err, name, good, 0)
	}
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	var imported atomic.Int64
	end := func() {}
	if !cli.IsTerminal(streams.Out) { // where one sees how far it is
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
	if err != nil {
		return importError(err, name, imported.Load(), imported.Load())
	}
	return nil
}

// importError is about the entry that follows the good ones.
func importError(err error, name string, good, written int64) error {
	if fault, ok := errors.AsType[*charset.Error](err); ok {
		err = fault // it is no fault of the entry's JSON
	}
	return fmt.Errorf("cannot import entry %d of %s: %w; keys written before: %d", good+1, name, err, written)
}

// isFileName reports whether an argument that should be JSON is the name of a file instead.
func isFileName(argument string) bool {
	if argument == "-" || strings.HasPrefix(argument, "@") || json.Valid([]byte(argument)) {
		return false
	}
	info, err := os.Stat(argument)
	return err == nil && !info.IsDir()
}

// checkFile reads data that can be read again, and goes back to its beginning. It counts the
// entries that are good.
func checkFile(data io.Reader) (good int64, err error) {
	file, ok := data.(io.Seeker)
	if !ok {
		return 0, nil
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return 0, nil // a pipe, which is checked while it is read
	}
	if err := eachEntry(data, func(*api.KVPair) error { good++; return nil }); err != nil {
		return good, err
	}
	_, err = file.Seek(0, io.SeekStart)
	return good, err
}

// write puts one entry below the prefix.
func (r *kvImportRunner) write(keys *cli.KVClient, pair *api.KVPair) error {
	pair.Key = r.prefix + pair.Key
	if pair.Key == "" {
		return fmt.Errorf("the key must not be empty")
	}
	if _, err := keys.Put(pair, url.Values{}); err != nil {
		return fmt.Errorf("cannot write the key %q: %w", pair.Key, err)
	}
	return nil
}

// eachEntry reads an export piece by piece and calls do with each entry.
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
			return fmt.Errorf("it is not a key with flags and value: %w", cutShort(err))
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
		return fmt.Errorf("the JSON array does not end: %w", err)
	}
	if _, err := decoder.Token(); err != io.EOF {
		return fmt.Errorf("something follows the JSON array")
	}
	return nil
}

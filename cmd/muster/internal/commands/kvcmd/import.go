package kvcmd

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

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
written in order, in batches, and overwrite existing keys. The import stops at the first
error and is not rolled back. To change many keys as one write, use "muster kv sync".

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
}

func (r *kvImportRunner) Define(flags *flag.FlagSet) {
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
	agent, err := r.connection.Muster()
	if err != nil {
		return err
	}
	m := &importer{keys: keys, agent: agent, out: streams.Out}
	end := func() {}
	if !cli.IsTerminal(streams.Out) { // on a terminal, the output itself shows progress
		end = streams.Progress(func() string { return fmt.Sprintf("Imported %d keys", m.written.Load()) })
	}
	err = eachEntry(data, func(pair *api.KVPair) error {
		pair.Key = r.prefix + pair.Key
		if pair.Key == "" {
			return errors.New("the key must not be empty")
		}
		return m.add(pair)
	})
	// Also write the entries that precede a malformed entry. An error in doing so concerns an earlier
	// entry, and therefore takes precedence.
	err = cmp.Or(m.flush(), err)
	end()
	if m.warning != "" {
		fmt.Fprintln(streams.Err, m.warning)
	}
	if err != nil {
		return importError(err, name, m.written.Load(), m.written.Load())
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

// checkValueField returns an error if an entry has no field "value" but has an unknown field, which is
// probably a misspelling. Importing that entry would empty its key. Other entries may have unknown
// fields, because other tools add their own.
func checkValueField(key string, text json.RawMessage) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	var unknown []string
	for name := range fields {
		switch strings.ToLower(name) {
		case "value":
			return nil
		case "key", "flags", "namespace", "partition":
		default:
			unknown = append(unknown, name)
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	return fmt.Errorf(`the key %q has no field "value", but has the unknown field %.64q`, key, slices.Min(unknown))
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
		if _, ok := errors.AsType[*json.SyntaxError](err); ok && isDrained(decoder) {
			return fmt.Errorf("unterminated JSON array: %w", io.ErrUnexpectedEOF)
		}
		if err == nil {
			err = jsonfault.Explain(json.Unmarshal(text, &entry), text)
		}
		if err != nil {
			return fmt.Errorf("expected an object with key, flags and value: %w", unexpectedEOF(err))
		}
		if entry.Value == "" {
			if err := checkValueField(entry.Key, text); err != nil {
				return err
			}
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

// isDrained reports whether the decoder's unparsed input is only white space. After a syntax error,
// that means that the input has ended between two entries. Decoder.More does not report that end.
func isDrained(decoder *json.Decoder) bool {
	rest, _ := io.ReadAll(decoder.Buffered()) // reads from memory
	return len(bytes.TrimSpace(rest)) == 0
}

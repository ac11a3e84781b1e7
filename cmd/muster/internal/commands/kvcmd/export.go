package kvcmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/commands/snapshotcmd"
	"github.com/muster-sd/muster/kv"
)

// kvEntry is one entry of an export.
type kvEntry struct {
	Key   string `json:"key"`
	Flags uint64 `json:"flags"`
	Value string `json:"value"` // base64
}

func kvExportCommand() *cli.Command {
	return &cli.Command{
		Name:      "export",
		Summary:   "Export keys as JSON, or as files in a directory",
		Arguments: "[PREFIX]",
		MaxArgs:   1,
		Details: `Exports all keys if PREFIX is omitted or "/". Locks, TTLs and indexes are not exported,
and the command names the keys that are locked or will expire. The output is streamed; if
the command fails midway, the output is not valid JSON.

Exits with 1 if the token may not read all keys under PREFIX, unless the binary runs under
the name consul. The output then contains only the readable keys.

With -at, the keys are exported as they were, if the servers' history reaches back that far.

With -snapshot, the keys come from a snapshot file, which is verified before any output.
This needs no agent and no token, and ignores the connection flags.

With -dir, each key becomes a file for "muster kv sync", and PREFIX is always a directory.
The directory must be new, or contain only names that begin with a dot. Flags are not
exported. Keys that cannot be files, such as "a" beside "a/b", are named and omitted. The
command then exits with 1, unless all those keys are excluded, or are empty and end with
a slash.`,
		Examples: []cli.Example{
			{Description: "Export a prefix", Line: "muster kv export service/ > service.json"},
			{Description: "Write one file for each key", Line: "muster kv export -dir=config service/"},
			{Description: "Write the files of a prefix as it was at index 123", Line: "muster kv export -at=123 -dir=before service/"},
			{Description: "Get a deleted prefix back from a backup", Line: "muster kv export -snapshot=backup.snap service/ | muster kv import -"},
			{Description: "Copy all keys to another cluster", Line: "muster kv export | muster kv import -http-addr=192.0.2.1:8500 -"},
		},
		New: func() cli.Runner { return &kvExportRunner{} },
	}
}

type kvExportRunner struct {
	connection cli.Connection
	snapshot   string
	dir, at    string
	excluded   exclusions
}

func (r *kvExportRunner) Define(flags *flag.FlagSet) {
	flags.Func("snapshot", "Read the keys from this snapshot `file`, or from standard input for -.", nonEmpty(&r.snapshot, "the file name"))
	flags.Func("dir", "Write each key as a file into this `directory`.", nonEmpty(&r.dir, "the directory name"))
	flags.Func("at", "Export the keys as they were at this `version`: an index, or a time such as 2026-01-31T12:00:00Z.", nonEmpty(&r.at, "the version"))
	r.excluded.define(flags)
	r.connection.DefineServer(flags)
}

// nonEmpty returns a flag parser that stores the value in to, and rejects an empty value, which may
// come from an unset shell variable. An empty -snapshot, for example, would export the agent's
// current keys instead of a snapshot's. what names the value in the error.
func nonEmpty(to *string, what string) func(string) error {
	return func(text string) error {
		if text == "" {
			return errors.New(what + " must not be empty")
		}
		*to = text
		return nil
	}
}

func (r *kvExportRunner) Run(streams cli.Streams, args []string) error {
	switch {
	case r.at != "" && r.snapshot != "":
		return errors.New("-at cannot be combined with -snapshot, because a snapshot has no history")
	case r.dir == "" && len(r.excluded) > 0:
		return errors.New("-exclude requires -dir")
	case r.dir != "":
		return r.exportDir(streams, append(args, "/")[0])
	}
	prefix := ""
	if len(args) > 0 {
		prefix = cli.ReadPrefix(args[0])
	}
	end := func() {}
	if r.snapshot == "" && !cli.IsTerminal(streams.Out) { // on a terminal, the output itself shows progress
		end = streams.Progress(func() string { return "Read " + cli.ByteSize(r.connection.Received.Load()) })
	}
	out := bufio.NewWriter(streams.Out)
	var err error
	if r.snapshot != "" {
		err = exportSnapshot(&exportWriter{w: out, stderr: streams.Err}, r.snapshot, streams.In, prefix)
	} else {
		err = r.export(&exportWriter{w: out, stderr: streams.Err}, prefix)
	}
	end()
	err = cmp.Or(err, out.Flush())
	switch {
	case err != nil:
	case streams.AsConsul:
		r.connection.HintIfFiltered(streams.Err, "key:read")
	default:
		err = r.checkComplete(prefix)
	}
	if err != nil {
		return fmt.Errorf("cannot export the keys under %q: %w", prefix, err)
	}
	return nil
}

// checkComplete returns an error if ACLs have hidden keys from the export, or are likely to have.
func (r *kvExportRunner) checkComplete(prefix string) error {
	if r.connection.Filtered() {
		return errors.New("the export is incomplete, because ACLs hide some keys; use a token with key:read for all of them, or name a narrower prefix")
	}
	if !r.connection.Tokenless() {
		return nil
	}
	// The agent does not tell a caller without a token whether it has hidden keys, and its default
	// token may be allowed to read them all. Unlike a list, the read of one key fails if it is denied,
	// so read an arbitrary key under the prefix.
	value, err := r.connection.Open(context.Background(), "/v1/kv/"+cli.EscapePath(prefix+"-"), url.Values{})
	switch status, _ := errors.AsType[api.StatusError](err); {
	case err == nil:
		return value.Close()
	case status.Code == http.StatusNotFound:
		return nil
	case status.Code == http.StatusForbidden:
		return errors.New("the export may be incomplete, because the request had no token and may not read the whole prefix; " +
			"pass a token with -token-file or MUSTER_HTTP_TOKEN_FILE, or name a narrower prefix")
	}
	return err
}

func (r *kvExportRunner) export(out *exportWriter, prefix string) error {
	pairs, err := r.connection.Open(context.Background(), "/v1/kv/"+cli.EscapePath(prefix), listParameters(r.at))
	switch status, _ := errors.AsType[api.StatusError](err); {
	case status.Code == http.StatusNotFound && status.Body == "":
		return out.finish() // no matching keys
	case err != nil:
		return err
	}
	defer pairs.Close()
	return exportPairs(out, pairs, r.checkName)
}

// exportSnapshot writes the keys under prefix from the snapshot file at path. The output is the
// same as that of an export at the time when the snapshot was saved.
func exportSnapshot(out *exportWriter, path string, stdin io.Reader, prefix string) error {
	// As in the HTTP API, the leading slash of the prefix is ignored if no key matches the prefix
	// with the slash.
	fallback := strings.TrimPrefix(prefix, "/")
	entries, err := snapshotcmd.ReadKeys(path, stdin, func(key string) bool {
		return strings.HasPrefix(key, prefix) || strings.HasPrefix(key, fallback)
	})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(entries, func(e *kv.Entry) bool { return strings.HasPrefix(e.Key, prefix) }) {
		prefix = fallback
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Key, prefix) {
			continue
		}
		if !utf8.ValidString(e.Key) {
			return fmt.Errorf("the key %q is not valid UTF-8 and cannot be represented in JSON: "+
				"export other prefixes, or read it with muster snapshot decode", e.Key)
		}
		if err := out.add(storedKeyOf(e)); err != nil {
			return err
		}
	}
	return out.finish()
}

// checkName returns an error if key, as decoded from the agent's JSON, stands for a name that is
// not valid UTF-8. JSON replaces invalid bytes with U+FFFD, so importing the export would create a
// different key. Keys whose names really contain U+FFFD are allowed.
func (r *kvExportRunner) checkName(key string) error {
	if !strings.ContainsRune(key, utf8.RuneError) {
		return nil
	}
	keys, err := r.connection.KV()
	if err != nil {
		return err
	}
	var pairs []storedKey
	parameters := url.Values{}
	if r.at != "" {
		parameters.Set("at", r.at)
	}
	if err := keys.Do(http.MethodGet, key, parameters, nil, &pairs); err != nil || (len(pairs) > 0 && pairs[0].Key == key) {
		return err
	}
	return fmt.Errorf("the key %q is not valid UTF-8 and cannot be represented in JSON: "+
		"rename it, export other prefixes, or save everything with muster snapshot save", key)
}

// exportPairs reads the agent's JSON list of keys from pairs, and streams it to out in the export
// format. It stops at the first key for which check returns an error.
func exportPairs(out *exportWriter, pairs io.Reader, check func(key string) error) error {
	decoder := json.NewDecoder(pairs)
	if err := expectDelim(decoder, '['); err != nil {
		return err
	}
	for decoder.More() {
		var pair storedKey
		if err := decoder.Decode(&pair); err != nil {
			return unexpectedEOF(err)
		}
		if err := check(pair.Key); err != nil {
			return err
		}
		if err := out.add(&pair); err != nil {
			return err
		}
	}
	if err := expectDelim(decoder, ']'); err != nil {
		return err
	}
	return out.finish()
}

// exportWriter writes the export format. Its output is valid JSON only after finish.
type exportWriter struct {
	w, stderr io.Writer
	begun     bool
}

func (e *exportWriter) add(k *storedKey) error {
	k.warnIfTransient(e.stderr)
	text, err := json.MarshalIndent(kvEntry{Key: k.Key, Flags: k.Flags, Value: base64.StdEncoding.EncodeToString(k.Value)}, "\t", "\t")
	if err != nil {
		return err
	}
	before := ","
	if !e.begun {
		before, e.begun = "[", true
	}
	_, err = fmt.Fprintf(e.w, "%s\n\t%s", before, text)
	return err
}

func (e *exportWriter) finish() error {
	end := "[]\n"
	if e.begun {
		end = "\n]\n"
	}
	_, err := io.WriteString(e.w, end)
	return err
}

// expectDelim reads the next JSON token, and returns an error unless it is the bracket want.
func expectDelim(decoder *json.Decoder, want json.Delim) error {
	token, err := decoder.Token()
	switch {
	case err != nil:
		return unexpectedEOF(err)
	case token != want:
		return fmt.Errorf("expected %s, got %v", want, token)
	}
	return nil
}

// unexpectedEOF converts io.EOF to io.ErrUnexpectedEOF.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

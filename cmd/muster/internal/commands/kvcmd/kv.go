package kvcmd

import (
	"flag"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func kvCommand() *cli.Command {
	return &cli.Command{
		Name:     "kv",
		Summary:  "Read and write the key/value (KV) store",
		Children: []*cli.Command{kvDeleteCommand(), kvDiffCommand(), kvExportCommand(), kvGetCommand(), kvHistoryCommand(), kvImportCommand(), kvPutCommand(), kvSyncCommand()},
		Examples: []cli.Example{
			{Description: "Write a value", Line: "muster kv put service/limit 100"},
			{Description: "Read it back", Line: "muster kv get service/limit"},
			{Description: "List the keys under a prefix", Line: "muster kv get -keys service/"},
			{Description: "Delete all keys under a prefix", Line: "muster kv delete -recurse service/"},
		},
	}
}

func kvPutCommand() *cli.Command {
	return &cli.Command{
		Name:      "put",
		Summary:   "Write a value",
		Arguments: "KEY [DATA]",
		MinArgs:   1,
		MaxArgs:   2,
		FreeText:  2,
		Details: `DATA is a literal value, @FILE to read a file, or - to read standard input. Without
DATA, the value is empty. A single word after KEY is always DATA, even if it looks like
a flag.`,
		Examples: []cli.Example{
			{Description: "Write a value", Line: "muster kv put service/limit 100"},
			{Description: "Read the data from a file", Line: "muster kv put service/logo @logo.png"},
			{Description: "Create the key only if it does not exist", Line: "muster kv put -cas service/limit 100"},
			{Description: "Require that the key is unchanged since index 123", Line: "muster kv put -cas -modify-index=123 service/limit 200"},
		},
		New: func() cli.Runner { return &kvPutRunner{} },
	}
}

type kvPutRunner struct {
	connection  cli.Connection
	cas         bool
	modifyIndex uint64
	flags       uint64
	base64      bool
	session     string
	acquire     bool
	release     bool
	ttl         time.Duration
	guard       lockGuard
}

func (r *kvPutRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.cas, "cas", false, "Check-and-set: write only if the key matches -modify-index or, without that flag, does not exist.")
	flags.Uint64Var(&r.modifyIndex, "modify-index", 0, "The expected modify `index` for -cas.")
	flags.Uint64Var(&r.flags, "flags", 0, "An application-defined `integer` to store with the value.")
	flags.BoolVar(&r.base64, "base64", false, "Decode DATA from base64.")
	flags.StringVar(&r.session, "session", "", "The session `ID` for -acquire and -release.")
	flags.BoolVar(&r.acquire, "acquire", false, "Lock the key for -session, creating the key if necessary.")
	flags.BoolVar(&r.release, "release", false, "Release the lock that -session holds on the key.")
	flags.DurationVar(&r.ttl, "ttl", 0, "The key's TTL, a `duration` from 1s to 24h. By default, the key does not expire.")
	r.guard.define(flags, "Write")
}

func (r *kvPutRunner) Run(streams cli.Streams, args []string) error {
	key := args[0]
	if err := r.check(key); err != nil {
		return err
	}
	pair := &api.KVPair{Key: key, Flags: r.flags}
	if len(args) == 2 {
		value, err := cli.ReadData(args[1], streams.In)
		if err != nil {
			return err
		}
		if r.base64 {
			if value, err = decodeBase64(value); err != nil {
				return err
			}
		}
		pair.Value = value
	}
	keys, err := connectForChange(&r.connection)
	if err != nil {
		return err
	}
	return r.write(streams, keys, pair)
}

func (r *kvPutRunner) check(key string) error {
	switch {
	case key == "":
		return fmt.Errorf("the key must not be empty")
	case r.acquire && r.release:
		return fmt.Errorf("only one of -acquire and -release can be given")
	case r.cas && (r.acquire || r.release):
		return fmt.Errorf("-cas cannot be combined with -acquire or -release")
	case r.acquire && r.session == "":
		return fmt.Errorf("-acquire requires -session")
	case r.release && r.session == "":
		return fmt.Errorf("-release requires -session")
	case r.modifyIndex != 0 && !r.cas:
		return fmt.Errorf("-modify-index=%d requires -cas", r.modifyIndex)
	case r.ttl != 0 && (r.acquire || r.release):
		return fmt.Errorf("-ttl cannot be combined with -acquire or -release")
	}
	return r.guard.check()
}

func (r *kvPutRunner) write(streams cli.Streams, keys *cli.KVClient, pair *api.KVPair) error {
	conditions := url.Values{}
	success, refused := "Data written to", "it was modified concurrently"
	switch {
	case r.cas:
		conditions.Set("cas", strconv.FormatUint(r.modifyIndex, 10))
		refused = fmt.Sprintf("its modify index is not %d", r.modifyIndex)
		if r.modifyIndex == 0 {
			refused = "it already exists"
		}
	case r.acquire:
		conditions.Set("acquire", r.session)
		success, refused = "Lock acquired on", "another session holds the lock, or the lock delay has not expired"
	case r.release:
		conditions.Set("release", r.session)
		success, refused = "Lock released on", fmt.Sprintf("session %s does not hold the lock", r.session)
	}
	if r.ttl != 0 {
		conditions.Set("ttl", r.ttl.String())
	}
	r.guard.set(conditions)
	hidden := hiddenByWrite(keys, pair.Key, "")
	written, err := keys.Put(pair, conditions)
	if err != nil {
		return fmt.Errorf("cannot write the key %q: %w", pair.Key, err)
	}
	fence := keys.Fence
	if !written {
		if hidden == pair.Key {
			refused += "; " + slashHint(pair.Key)
		}
		return fmt.Errorf("did not write to %s: %s", pair.Key, r.guard.rejection(keys, refused))
	}
	fmt.Fprintf(streams.Out, "Success! %s: %s\n", success, pair.Key)
	if fence != "" {
		fmt.Fprintf(streams.Out, "Fence: %s\n", fence)
	}
	if hidden != "" {
		fmt.Fprintln(streams.Err, hiddenWarning(pair.Key, hidden))
	}
	return nil
}

func kvDeleteCommand() *cli.Command {
	return &cli.Command{
		Name:      "delete",
		Summary:   "Delete a key or all keys under a prefix",
		Arguments: "KEY",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Deleting a missing key succeeds. KEY is taken literally, including slashes and dots:
/app differs from app, and app//name from app/name.`,
		Examples: []cli.Example{
			{Description: "Delete one key", Line: "muster kv delete service/limit"},
			{Description: "Delete all keys under a prefix", Line: "muster kv delete -recurse service/"},
			{Description: "Delete a secret and its history", Line: "muster kv delete -purge service/password"},
			{Description: "Require that the key is unchanged since index 123", Line: "muster kv delete -cas -modify-index=123 service/limit"},
		},
		New: func() cli.Runner { return &kvDeleteRunner{} },
	}
}

type kvDeleteRunner struct {
	connection  cli.Connection
	cas         bool
	modifyIndex uint64
	recurse     bool
	purge       bool
	guard       lockGuard
}

func (r *kvDeleteRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.cas, "cas", false, "Check-and-set: delete only if the key matches -modify-index.")
	flags.Uint64Var(&r.modifyIndex, "modify-index", 0, "The expected modify `index` for -cas. Must be positive.")
	flags.BoolVar(&r.recurse, "recurse", false, "Delete every key that begins with KEY.")
	flags.BoolVar(&r.purge, "purge", false, "Also remove the values from the history on every server.")
	r.guard.define(flags, "Delete")
}

func (r *kvDeleteRunner) Run(streams cli.Streams, args []string) error {
	key := args[0]
	switch {
	case key == "" && !r.recurse:
		return fmt.Errorf("the key must not be empty; use -recurse to delete all keys")
	case r.cas && r.recurse:
		return fmt.Errorf("only one of -cas and -recurse can be given")
	case r.cas && r.modifyIndex == 0:
		return fmt.Errorf("-cas requires a positive -modify-index")
	case r.modifyIndex != 0 && !r.cas:
		return fmt.Errorf("-modify-index=%d requires -cas", r.modifyIndex)
	}
	if err := r.guard.check(); err != nil {
		return err
	}
	keys, err := connectForChange(&r.connection)
	if err != nil {
		return err
	}
	return r.remove(streams, keys, key)
}

func (r *kvDeleteRunner) remove(streams cli.Streams, keys *cli.KVClient, key string) error {
	conditions, success := url.Values{}, "Deleted key"
	switch {
	case r.recurse:
		conditions.Set("recurse", "")
		success = "Deleted keys with prefix"
	case r.cas:
		conditions.Set("cas", strconv.FormatUint(r.modifyIndex, 10))
	}
	if r.purge {
		conditions.Set("purge", "")
	}
	r.guard.set(conditions)
	before := matchSlash(keys, key, r.recurse)
	removed, err := keys.Delete(key, conditions)
	if err != nil {
		return fmt.Errorf("cannot delete the key %q: %w", key, err)
	}
	if !removed {
		refused := fmt.Sprintf("its modify index is not %d", r.modifyIndex)
		if before == matchWithoutSlash {
			refused += "; " + slashHint(key)
		}
		return fmt.Errorf("did not delete %s: %s", key, r.guard.rejection(keys, refused))
	}
	if err := r.checkMissed(streams, keys, key, before); err != nil {
		return err
	}
	fmt.Fprintf(streams.Out, "Success! %s: %s\n", success, key)
	return nil
}

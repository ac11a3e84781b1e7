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
		Summary:  "Read and write keys and values",
		Children: []*cli.Command{kvDeleteCommand(), kvDiffCommand(), kvExportCommand(), kvGetCommand(), kvHistoryCommand(), kvImportCommand(), kvPutCommand()},
		Examples: []cli.Example{
			{Description: "Write a value", Line: "muster kv put service/limit 100"},
			{Description: "Read it back", Line: "muster kv get service/limit"},
			{Description: "All keys of a tree", Line: "muster kv get -keys service/"},
			{Description: "Remove the tree", Line: "muster kv delete -recurse service/"},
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
		Details: `DATA is the value itself, @FILE for what is in a file, or - for standard input.
Without DATA the value is empty.`,
		Examples: []cli.Example{
			{Description: "A value", Line: "muster kv put service/limit 100"},
			{Description: "A file", Line: "muster kv put service/logo @logo.png"},
			{Description: "Only if nobody made the key before", Line: "muster kv put -cas service/limit 100"},
			{Description: "Only if nobody changed it since index 123", Line: "muster kv put -cas -modify-index=123 service/limit 200"},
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
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.cas, "cas", false, "Write only if the key was not changed since -modify-index, or, without that, only if there is none.")
	flags.Uint64Var(&r.modifyIndex, "modify-index", 0, "The modify `index` that the key must have, for -cas.")
	flags.Uint64Var(&r.flags, "flags", 0, "A `number` to keep with the value; its meaning is yours.")
	flags.BoolVar(&r.base64, "base64", false, "DATA is in base64; write what it stands for.")
	flags.StringVar(&r.session, "session", "", "The `ID` of the session that -acquire and -release are for.")
	flags.BoolVar(&r.acquire, "acquire", false, "Lock the key for -session; without the key, make it.")
	flags.BoolVar(&r.release, "release", false, "Give up the lock that -session has on the key.")
	flags.DurationVar(&r.ttl, "ttl", 0, "How `long` the key lives, from 1s to 24h. Without it, for ever.")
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
	keys, err := r.connection.KV()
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
		return fmt.Errorf("-cas goes with neither -acquire nor -release")
	case r.acquire && r.session == "":
		return fmt.Errorf("-acquire needs a -session to lock the key for")
	case r.release && r.session == "":
		return fmt.Errorf("-release needs the -session that has the lock")
	case r.modifyIndex != 0 && !r.cas:
		return fmt.Errorf("-modify-index=%d needs -cas", r.modifyIndex)
	case r.ttl != 0 && (r.acquire || r.release):
		return fmt.Errorf("-ttl goes with neither -acquire nor -release")
	}
	return r.guard.check()
}

func (r *kvPutRunner) write(streams cli.Streams, keys *cli.KVClient, pair *api.KVPair) error {
	conditions := url.Values{}
	success, refused := "Data written to", "it was changed, made or removed since"
	switch {
	case r.cas:
		conditions.Set("cas", strconv.FormatUint(r.modifyIndex, 10))
		refused = fmt.Sprintf("its modify index is not %d", r.modifyIndex)
		if r.modifyIndex == 0 {
			refused = "it exists already"
		}
	case r.acquire:
		conditions.Set("acquire", r.session)
		success, refused = "Lock acquired on", "another session has the lock, or its delay has not passed"
	case r.release:
		conditions.Set("release", r.session)
		success, refused = "Lock released on", fmt.Sprintf("the session %s does not have the lock", r.session)
	}
	if r.ttl != 0 {
		conditions.Set("ttl", r.ttl.String())
	}
	r.guard.set(conditions)
	written, err := keys.Put(pair, conditions)
	if err != nil {
		return fmt.Errorf("cannot write the key %q: %w", pair.Key, err)
	}
	fence := keys.Fence
	if !written {
		return fmt.Errorf("did not write to %s: %s", pair.Key, r.guard.refusal(keys, refused))
	}
	fmt.Fprintf(streams.Out, "Success! %s: %s\n", success, pair.Key)
	if fence != "" {
		fmt.Fprintf(streams.Out, "Fence: %s\n", fence)
	}
	return nil
}

func kvDeleteCommand() *cli.Command {
	return &cli.Command{
		Name:      "delete",
		Summary:   "Remove a key or a tree of keys",
		Arguments: "KEY",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `To remove a key that is not there is a success. A key is what is written, with
every slash and dot: /app and app//name are others than app and app/name.`,
		Examples: []cli.Example{
			{Description: "One key", Line: "muster kv delete service/limit"},
			{Description: "All keys that begin so", Line: "muster kv delete -recurse service/"},
			{Description: "A secret, with all its earlier values", Line: "muster kv delete -purge service/password"},
			{Description: "Only if nobody changed it since index 123", Line: "muster kv delete -cas -modify-index=123 service/limit"},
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
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.BoolVar(&r.cas, "cas", false, "Remove only if the key was not changed since -modify-index.")
	flags.Uint64Var(&r.modifyIndex, "modify-index", 0, "The modify `index` that the key must have, for -cas; above zero.")
	flags.BoolVar(&r.recurse, "recurse", false, "Remove every key that begins with KEY.")
	flags.BoolVar(&r.purge, "purge", false, "Also take the values out of the history of every server, as for a secret.")
	r.guard.define(flags, "Remove")
}

func (r *kvDeleteRunner) Run(streams cli.Streams, args []string) error {
	key := args[0]
	switch {
	case key == "" && !r.recurse:
		return fmt.Errorf("the key must not be empty; to remove every key there is, add -recurse")
	case r.cas && r.recurse:
		return fmt.Errorf("only one of -cas and -recurse can be given")
	case r.cas && r.modifyIndex == 0:
		return fmt.Errorf("-cas needs a -modify-index above zero")
	case r.modifyIndex != 0 && !r.cas:
		return fmt.Errorf("-modify-index=%d needs -cas", r.modifyIndex)
	}
	if err := r.guard.check(); err != nil {
		return err
	}
	keys, err := r.connection.KV()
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
	removed, err := keys.Delete(key, conditions)
	if err != nil {
		return fmt.Errorf("cannot delete the key %q: %w", key, err)
	}
	if !removed {
		return fmt.Errorf("did not delete %s: %s", key, r.guard.refusal(keys, fmt.Sprintf("its modify index is not %d", r.modifyIndex)))
	}
	fmt.Fprintf(streams.Out, "Success! %s: %s\n", success, key)
	return nil
}

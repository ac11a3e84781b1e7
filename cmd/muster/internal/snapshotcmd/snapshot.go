package snapshotcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func snapshotCommand() *cli.Command {
	return &cli.Command{
		Name:    "snapshot",
		Summary: "Save the whole state of a cluster to a file, and go back to it",
		Examples: []cli.Example{
			{Description: "Before something risky", Line: "muster snapshot save before.snap"},
			{Description: "Every hour, kept for two days", Line: "muster snapshot agent -interval=1h -retain=48 -local-path=/var/backups/muster"},
			{Description: "What is in a file", Line: "muster snapshot inspect before.snap"},
		},
		Children: []*cli.Command{snapshotAgentCommand(), decodeCommand(), inspectCommand(), restoreCommand(), saveCommand()},
	}
}

func saveCommand() *cli.Command {
	return &cli.Command{
		Name:      "save",
		Summary:   "Save the whole state of the cluster to a file",
		Arguments: "<file>",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `With - the snapshot goes to standard output, and messages to standard error; so it
is with /dev/stdout, pipes and devices. In a pipe it is checked while it passes: if
the command fails, what came out of it is no snapshot.

The file holds everything that the servers share, secrets among it: only the
user who saved it may read it. It is read back and checked before it gets its
name, so a file of that name is whole, and one that was there before is kept
until then. With -stale any server's state is saved, even without a leader.`,
		Examples: []cli.Example{
			{Description: "Everything", Line: "muster snapshot save backup.snap"},
			{Description: "With version and datacenter in the name", Line: "muster snapshot save -append-filename=version,dc backup.snap"},
			{Description: "Encrypted, without a copy in plain text", Line: "muster snapshot save - | gpg --encrypt -r backup > backup.snap.gpg"},
			{Description: "Without a leader, what one server still has", Line: "muster snapshot save -stale -http-addr=10.0.0.2:8500 last.snap"},
		},
		New: func() cli.Runner { return &saveRunner{} },
	}
}

type saveRunner struct {
	connection cli.Connection
	appended   string
}

func (r *saveRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
	flags.StringVar(&r.appended, "append-filename", "", "What to add to the name of the file, before its ending: `parts` of version,dc.")
}

func (r *saveRunner) Run(streams cli.Streams, args []string) error {
	parts, err := r.parts()
	if err != nil {
		return err
	}
	target, err := openTarget(args[0], streams.Out)
	if err != nil {
		return err
	}
	end := streams.Progress(func() string { return "Saved " + cli.Megabytes(r.connection.Received.Load()) })
	defer end()
	if target == nil {
		saved, err := r.save(streams, args[0], parts)
		end()
		return r.tell(streams.Out, streams.Err, saved, err)
	}
	if parts != nil {
		return errors.Join(fmt.Errorf("-append-filename needs a plain file, and %s is none", args[0]), target.Close())
	}
	// A signal ends the process at once, however long the reader of the pipe waits.
	saved, err := streamArchive(context.Background(), &r.connection, target)
	end()
	return r.tell(streams.Err, streams.Err, saved, errors.Join(err, target.Close()))
}

// save saves to a plain file.
func (r *saveRunner) save(streams cli.Streams, path string, parts []string) (savedArchive, error) {
	folder, base := filepath.Split(path)
	if base == "" {
		return savedArchive{}, fmt.Errorf("%q: it names no file", path)
	}
	ctx, stop := streams.UntilInterrupted()
	defer stop()
	return saveArchive(ctx, &r.connection, folder, func(meta state.ArchiveMeta) string { return appendParts(base, parts, meta) })
}

// tell says what came of it.
func (r *saveRunner) tell(out, errs io.Writer, saved savedArchive, err error) error {
	if err != nil {
		return fmt.Errorf("cannot save a snapshot: %w", err)
	}
	if saved.warning != "" {
		fmt.Fprintf(errs, "Warning: %s\n", saved.warning)
	}
	fmt.Fprintf(out, "Saved and verified snapshot to index %d\n", saved.meta.Index)
	return nil
}

// parts are what the name of the file is to have in addition, by their order.
func (r *saveRunner) parts() ([]string, error) {
	if r.appended == "" {
		return nil, nil
	}
	parts := strings.Split(r.appended, ",")
	for _, part := range parts {
		if part != "version" && part != "dc" {
			return nil, fmt.Errorf("the value of -append-filename must list version and dc, not %q", part)
		}
	}
	return parts, nil
}

// appendParts adds to a name, before its ending, what an archive says.
func appendParts(name string, parts []string, meta state.ArchiveMeta) string {
	ending := filepath.Ext(name)
	name = strings.TrimSuffix(name, ending)
	for _, part := range parts {
		value := meta.Datacenter
		if part == "version" {
			value = meta.Muster
		}
		// What comes from a file must not lead out of the folder.
		name += "-" + strings.ReplaceAll(value, string(filepath.Separator), "_")
	}
	return name + ending
}

func restoreCommand() *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Summary:   "Replace the whole state of the cluster by that of a file",
		Arguments: "<file>",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Everything that was changed since the file was saved is undone, on all servers:
keys, registrations and the rest. Agents then register again what they have.
The servers check the whole file before they replace anything, and refuse a
damaged one, or one that Consul saved: "kv export" and "kv import" move keys from
there. Who takes part in Raft stays as it is. To be able to go back, save the
present state first. With - the snapshot is read from standard input.`,
		Examples: []cli.Example{
			{Description: "See what it holds, keep the present state, go back", Line: "muster snapshot inspect old.snap && muster snapshot save now.snap && muster snapshot restore old.snap"},
			{Description: "From an encrypted file", Line: "gpg --decrypt backup.snap.gpg | muster snapshot restore -"},
		},
		New: func() cli.Runner { return &restoreRunner{} },
	}
}

type restoreRunner struct{ connection cli.Connection }

func (r *restoreRunner) Define(flags *flag.FlagSet) {
	r.connection.Define(flags)
	r.connection.DefineServer(flags)
}

func (r *restoreRunner) Run(streams cli.Streams, args []string) error {
	file, err := openArchive(args[0], streams.In)
	if err != nil {
		return err
	}
	defer file.Close()
	// What is wrong with the archive the servers say. It is waited for before signals
	// are heeded: one ends the process while nothing comes out of a pipe.
	meta, archive, _ := peekArchive(file)
	config, err := r.connection.Config()
	if err != nil {
		return err
	}
	config.HttpClient.Timeout = 0 // it may well take longer than any other request
	client, err := api.NewClient(config)
	if err != nil {
		return r.connection.AddressError(err)
	}
	ctx, stop := streams.UntilInterrupted()
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	if err := r.connection.Ping(ctx, client); err != nil {
		return fmt.Errorf("cannot restore %s, and nothing was changed: %w", args[0], err)
	}
	foreign := foreignTo(ctx, client, meta)
	var sent atomic.Int64
	end := streams.Progress(func() string {
		return "Sent " + cli.Megabytes(sent.Load()) + "; the servers restore the state once they have all"
	})
	err = client.Snapshot().Restore((&api.WriteOptions{}).WithContext(ctx), countingReader{archive, &sent})
	end()
	if err != nil {
		var refused api.StatusError
		if cli.IsUnreachable(err) || errors.As(err, &refused) && !strings.Contains(refused.Body, textUncertain) {
			return fmt.Errorf("cannot restore %s, and nothing was changed: %w", args[0], err)
		}
		return fmt.Errorf("cannot tell whether %s was restored: %w", args[0], err)
	}
	if foreign != "" {
		fmt.Fprintf(streams.Err, "Warning: %s\n", foreign)
	}
	fmt.Fprintln(streams.Out, "Restored snapshot")
	return nil
}

// textUncertain stands in the answer of an agent that does not know what came of a
// change.
const textUncertain = "may still take effect"

// clusterTag is the tag by which a member says which cluster it belongs to.
const clusterTag = "cluster"

// foreignTo says in words where an archive was taken, if that is another cluster
// than the agent's. What cannot be found out is not said: the servers judge the
// archive, not this.
func foreignTo(ctx context.Context, client *api.Client, meta state.ArchiveMeta) string {
	if meta.Cluster == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, selfTimeout)
	defer cancel()
	var self struct {
		Member struct{ Tags map[string]string }
	}
	if _, err := client.Raw().Query("/v1/agent/self", &self, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
		return ""
	}
	own := self.Member.Tags[clusterTag]
	if own == "" || own == meta.Cluster {
		return ""
	}
	return fmt.Sprintf("this snapshot was taken at %s in another cluster, %s in datacenter %s; the one that it was restored into is %s",
		meta.At.Format(time.RFC3339), printable(meta.Cluster), printable(meta.Datacenter), printable(own))
}

package snapshotcmd

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/gossip"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

func snapshotCommand() *cli.Command {
	return &cli.Command{
		Name:    "snapshot",
		Summary: "Save, restore and inspect snapshots of the cluster state",
		Examples: []cli.Example{
			{Description: "Save a backup", Line: "muster snapshot save before.snap"},
			{Description: "Save hourly and keep two days of snapshots", Line: "muster snapshot agent -interval=1h -retain=48 -local-path=/var/backups/muster"},
			{Description: "Inspect a snapshot file", Line: "muster snapshot inspect before.snap"},
		},
		Children: []*cli.Command{snapshotAgentCommand(), decodeCommand(), inspectCommand(), restoreCommand(), saveCommand()},
	}
}

func saveCommand() *cli.Command {
	return &cli.Command{
		Name:      "save",
		Summary:   "Save a snapshot of the cluster state",
		Arguments: "FILE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `The snapshot contains all replicated state, including ACL token secrets. The command
therefore makes the file readable only by its owner. The snapshot is verified before it
replaces an existing file. With -stale, any server can provide the snapshot, even without
a leader.

Use - to write to standard output. Messages then go to standard error, as they do for
/dev/stdout, pipes and devices. Such output is verified while it is being written, so it
may be incomplete or corrupt if the command fails. Discard the output in that case.`,
		Examples: []cli.Example{
			{Description: "Save a backup", Line: "muster snapshot save backup.snap"},
			{Description: "Add the version and datacenter to the file name", Line: "muster snapshot save -append-filename=version,dc backup.snap"},
			{Description: "Encrypt without writing a plaintext copy", Line: "muster snapshot save - | gpg --encrypt -r backup > backup.snap.gpg"},
			{Description: "Save one server's state when there is no leader", Line: "muster snapshot save -stale -http-addr=10.0.0.2:8500 last.snap"},
		},
		New: func() cli.Runner { return &saveRunner{} },
	}
}

type saveRunner struct {
	connection cli.Connection
	appended   string
}

func (r *saveRunner) Define(flags *flag.FlagSet) {
	r.connection.DefineServer(flags)
	flags.StringVar(&r.appended, "append-filename", "", "A comma-separated `list` of fields to insert before the file extension: version, dc.")
}

func (r *saveRunner) Run(streams cli.Streams, args []string) error {
	parts, err := r.parts()
	if err != nil {
		return err
	}
	target, err := openTarget(args[0], cli.Verbatim(streams.Out))
	if err != nil {
		return err
	}
	end := streams.Progress(func() string { return "Saved " + cli.ByteSize(r.connection.Received.Load()) })
	defer end()
	if target == nil {
		saved, err := r.save(streams, args[0], parts)
		end()
		return r.report(streams.Out, streams.Err, saved, err)
	}
	if parts != nil {
		return errors.Join(fmt.Errorf("-append-filename requires a regular file, not %s", args[0]), target.Close())
	}
	// Do not catch signals here, so that a signal still ends the process while a write to the pipe
	// is blocked.
	saved, err := streamSnapshot(context.Background(), &r.connection, target)
	end()
	return r.report(streams.Err, streams.Err, saved, errors.Join(err, target.Close()))
}

// save downloads a snapshot to the regular file at path, and inserts the -append-filename parts
// into the file name.
func (r *saveRunner) save(streams cli.Streams, path string, parts []string) (savedSnapshot, error) {
	dir, base := filepath.Split(path)
	if base == "" {
		return savedSnapshot{}, fmt.Errorf("%q is not a file name", path)
	}
	ctx, stop := streams.UntilInterrupted()
	defer stop()
	return saveSnapshot(ctx, &r.connection, dir, func(meta state.SnapshotFileMeta) string { return appendParts(base, parts, meta) })
}

// staleSaveAdvice is printed if a save with -stale fails because there is no leader.
const staleSaveAdvice = `A server cannot provide a snapshot until it has had a leader since its last start. Use
-http-addr to select a server that has kept running, or start enough servers for a quorum.
"muster members" shows which servers are running.
If quorum is permanently lost, see "muster operator raft recover -h".
`

// report prints the result of a save, or returns err with context if the save failed.
func (r *saveRunner) report(out, errs io.Writer, saved savedSnapshot, err error) error {
	if err != nil {
		err = fmt.Errorf("cannot save a snapshot: %w", err)
		// The default advice for this error recommends -stale, which has just failed.
		if bool(r.connection.Stale) && strings.Contains(err.Error(), cli.NoLeader) {
			return cli.WithAdvice(err, staleSaveAdvice)
		}
		return err
	}
	if saved.warning != "" {
		fmt.Fprintf(errs, "Warning: %s\n", saved.warning)
	}
	fmt.Fprintf(out, "Saved and verified snapshot to index %d\n", saved.meta.Index)
	return nil
}

// parts parses -append-filename.
func (r *saveRunner) parts() ([]string, error) {
	if r.appended == "" {
		return nil, nil
	}
	parts := strings.Split(r.appended, ",")
	for _, part := range parts {
		if part != "version" && part != "dc" {
			return nil, fmt.Errorf("-append-filename accepts only version and dc, not %q", part)
		}
	}
	return parts, nil
}

// appendParts inserts snapshot metadata before the extension of name.
func appendParts(name string, parts []string, meta state.SnapshotFileMeta) string {
	extension := filepath.Ext(name)
	name = strings.TrimSuffix(name, extension)
	for _, part := range parts {
		value := meta.Datacenter
		if part == "version" {
			value = meta.Muster
		}
		// Replace path separators, so that the snapshot's metadata cannot redirect the file to
		// another directory.
		name += "-" + strings.ReplaceAll(value, string(filepath.Separator), "_")
	}
	return name + extension
}

func restoreCommand() *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Summary:   "Restore the cluster state from a snapshot",
		Arguments: "FILE",
		MinArgs:   1,
		MaxArgs:   1,
		Details: `Replaces the state on all servers and discards the changes made since the snapshot.
However, service instances that are currently registered with an agent, or on a shared
node (see docs/guides/shared-nodes.md), stay registered. Current drains, traffic policies
and the Raft configuration are unchanged too. To be able to roll back, save a snapshot
first. Use - to read from standard input. To get only some keys back, use
"muster kv export -snapshot".

ACL tokens that were created after the snapshot stop working ("undone"). Tokens that this
cluster has deleted since the snapshot stay deleted, unless you pass -revive-tokens. If a
management token stays deleted, your own token is kept. A snapshot of another
cluster replaces all tokens.

Before it restores, the command warns if the cluster has tokens that are newer than the
snapshot, or if the snapshot comes from another cluster. A summary on standard error
names the affected tokens. -dry-run prints that summary to standard output, and changes
nothing.

The servers verify the whole file first and reject corrupt files and Consul snapshots.
To move data from Consul, use "muster migrate consul".

A restore also replaces the etcd and ZooKeeper stores and ends all ZooKeeper sessions.
Files that "etcdctl snapshot save" fetched from Muster are accepted.`,
		Examples: []cli.Example{
			{Description: "Inspect a snapshot, back up the current state, and restore", Line: "muster snapshot inspect old.snap && muster snapshot save now.snap && muster snapshot restore old.snap"},
			{Description: "Show which tokens a restore would undo or omit", Line: "muster snapshot restore -dry-run old.snap"},
			{Description: "Restore from an encrypted file", Line: "gpg --decrypt backup.snap.gpg | muster snapshot restore -"},
		},
		New: func() cli.Runner { return &restoreRunner{} },
	}
}

type restoreRunner struct {
	connection cli.Connection
	transport  restoreTransport
	dryRun     bool
}

func (r *restoreRunner) Define(flags *flag.FlagSet) {
	flags.BoolVar(&r.dryRun, "dry-run", false, "Have the leader verify the snapshot and report what a restore would do, without changing anything.")
	flags.BoolVar(&r.transport.discardRegistrations, "discard-registrations", false, "Also reset the drains, the traffic policies and the service instances of agents and shared nodes to those in the snapshot. This removes running instances that the snapshot does not contain.")
	flags.BoolVar(&r.transport.discardStores, "discard-stores", false, "Restore even if that erases all etcd or ZooKeeper data because the snapshot has none.")
	flags.BoolVar(&r.transport.reviveTokens, "revive-tokens", false, "Also restore the ACL tokens that were deleted after the snapshot. Their secrets become valid again, even if they have leaked.")
	r.connection.DefineServer(flags)
}

func (r *restoreRunner) Run(streams cli.Streams, args []string) error {
	file, err := openSnapshot(args[0], streams.In)
	if err != nil {
		return err
	}
	defer file.Close()
	// Ignore a read error, because the servers will report an invalid snapshot. Read the metadata
	// before catching signals, so that a signal still ends the process while a read from a pipe is
	// blocked.
	meta, archive, _ := peekSnapshot(file)
	config, err := r.connection.Config()
	if err != nil {
		return err
	}
	config.HttpClient.Timeout = 0 // restoreTimeout applies instead
	if r.dryRun {
		return r.preview(streams, config, args[0], meta, archive)
	}
	r.transport.RoundTripper, config.HttpClient.Transport = config.HttpClient.Transport, &r.transport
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
	foreign := otherClusterWarning(ctx, client, meta, string(r.connection.Datacenter), "was")
	streams.CautionContext(ctx, tokenWarning(ctx, client, meta, foreign != ""))
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted before restoring %s, and nothing was changed", args[0])
	}
	body := newUpload(archive, "the servers are restoring it")
	end := streams.Progress(body.status)
	err = client.Snapshot().Restore((&api.WriteOptions{}).WithContext(ctx), body)
	end()
	if err != nil {
		if cli.IsDefiniteFailure(err) {
			return fmt.Errorf("cannot restore %s, and nothing was changed: %w", args[0], err)
		}
		return fmt.Errorf("cannot determine whether %s was restored: %w", args[0], err)
	}
	if foreign != "" {
		fmt.Fprintf(streams.Err, "Warning: %s\n", foreign)
	}
	fmt.Fprintln(streams.Out, "Restored snapshot")
	r.transport.printReport(streams.Err)
	return nil
}

// otherClusterWarning returns a warning if the snapshot was taken in another cluster. It returns ""
// otherwise, or if the agent cannot be queried. verb is "was" for a restore, and "would be" for a
// dry run.
func otherClusterWarning(ctx context.Context, client *api.Client, meta state.SnapshotFileMeta, target, verb string) string {
	if meta.Cluster == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(cli.AnyAgent(ctx), selfTimeout)
	defer cancel()
	var self struct {
		Member struct{ Tags map[string]string }
	}
	if _, err := client.Raw().Query("/v1/agent/self", &self, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
		return ""
	}
	// The restore targets another datacenter, so this agent's cluster ID is irrelevant. Compare the
	// datacenter names instead.
	if target != "" && !strings.EqualFold(target, self.Member.Tags["dc"]) {
		if meta.Datacenter == target {
			return ""
		}
		return fmt.Sprintf("this snapshot was taken in datacenter %s; it %s restored into datacenter %s", printable(meta.Datacenter), verb, printable(target))
	}
	own := self.Member.Tags[gossip.ClusterTag]
	if own == "" || own == meta.Cluster || self.Member.Tags[gossip.PredecessorTag] == meta.Cluster {
		return ""
	}
	return fmt.Sprintf("this snapshot was taken at %s in another cluster, %s in datacenter %s; it %s restored into cluster %s",
		meta.At.Format(time.RFC3339), printable(meta.Cluster), printable(meta.Datacenter), verb, printable(own))
}

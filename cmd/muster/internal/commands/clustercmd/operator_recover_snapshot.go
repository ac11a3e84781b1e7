package clustercmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/agent/process/datadir"
	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/revival"
)

// fromSnapshot implements -snapshot. It prepares the data directory of a new server, which must not
// contain Raft data, for a recovery from a snapshot file.
func (r *recoverRunner) fromSnapshot(streams cli.Streams, dirs []string) error {
	if len(dirs) > 1 {
		return fmt.Errorf("-snapshot takes one data directory, not %d: the other servers join the first with empty directories", len(dirs))
	}
	if r.server != "" {
		return errors.New("-server chooses a surviving server, and cannot be combined with -snapshot")
	}
	source := streams.In
	if r.snapshot != "-" {
		file, err := os.Open(r.snapshot)
		if err != nil {
			return withPermissionHint(fmt.Errorf("cannot read the snapshot: %w", err))
		}
		defer file.Close()
		source = file
	}
	var revived revival.Report
	meta, err := r.prepare(dirs[0], source, &revived)
	if err != nil {
		return withPermissionHint(err)
	}
	fmt.Fprintf(streams.Out, "The snapshot is valid. It has the state of cluster %s in datacenter %s\nat index %d, last changed at %s.\n\n"+
		"WHAT MAY BE LOST\nAll later writes. Tokens that were deleted since then become valid again.\n\n",
		meta.Cluster, meta.Datacenter, meta.Index, meta.At.UTC().Format(time.RFC3339))
	revived.Print(streams.Out)
	r.printSnapshotSteps(streams.Out, filepath.Join(dirs[0], datadir.RecoveryFile))
	return nil
}

// prepare verifies the snapshot in source, and checks that dir is suitable for a recovery. With
// -write, it copies the snapshot into dir while reading it, so the stored bytes are exactly those
// that were verified.
func (r *recoverRunner) prepare(dir string, source io.Reader, revived *revival.Report) (meta state.SnapshotFileMeta, err error) {
	verify := func(to io.Writer) error {
		out := bufio.NewWriter(to)
		meta, err = revived.Read(io.TeeReader(source, out))
		if err := out.Flush(); err != nil { // also reports earlier write errors
			return fmt.Errorf("cannot copy the snapshot: %w", err)
		}
		if err != nil {
			return fmt.Errorf("cannot use the snapshot %s: %w", r.snapshot, err)
		}
		return nil
	}
	if r.write {
		err = datadir.PrepareRecovery(dir, verify)
	} else if err = datadir.CheckRecovery(dir); err == nil {
		err = verify(io.Discard)
	}
	return meta, err
}

func (r *recoverRunner) printSnapshotSteps(w io.Writer, path string) {
	steps := []string{"Stop any old server that still runs. If this server finds a leader, it joins instead of recovering."}
	if r.write {
		fmt.Fprintf(w, "WRITTEN: %s\n\n", path)
	} else {
		fmt.Fprint(w, "Nothing was written.\n\n")
		steps = append(steps, "Run this command again with -write, on one server only. It writes "+path+".")
	}
	fmt.Fprintln(w, "WHAT TO DO")
	for i, step := range append(steps,
		"Start this server with its usual configuration. It becomes the leader.",
		"Then start the other servers with empty data directories and retry_join. They join as new servers.",
		`If the servers have new addresses, run "muster join ADDRESS" on this server as soon as it is the leader,`+
			"\n   with the address of one client agent. Then update retry_join on all agents.",
		"Repair the tokens that changed after the snapshot: see docs/operations/recovery.md.",
		`Verify the result with "muster operator raft list-peers", then run "muster snapshot save".`) {
		fmt.Fprintf(w, "%d. %s\n", i+1, step)
	}
}

package agent

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/agent/state"
)

// recoverFromSnapshot turns the directory's recovery file, if there is one, into Raft data. The command that
// wrote the file could not do that, because the node ID depends on the agent's configuration.
func recoverFromSnapshot(dir *datadir.Dir, cfg consensus.Config) error {
	if cfg.Dir == "" || !dir.Recovering() {
		return nil
	}
	path := filepath.Join(dir.Path(), datadir.RecoveryFile)
	if err := seedRaft(path, cfg); err != nil {
		return fmt.Errorf("cannot recover from the snapshot %s: %w; fix the cause, or delete that file to cancel the recovery", path, err)
	}
	debug.FreeOSMemory() // Raft loads the state again
	if err := errors.Join(os.Remove(path), files.SyncFolder(dir.Path())); err != nil {
		return fmt.Errorf("cannot remove the snapshot after the recovery: %w", err)
	}
	return nil
}

func seedRaft(path string, cfg consensus.Config) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	meta, view, err := state.VerifyArchive(file, nil)
	if err != nil {
		return err
	}
	cfg.Logger.Warn("recovering the cluster from a snapshot, with this server as its only voter and a new cluster ID",
		"path", path, "index", meta.Index, "taken", meta.At, "from_datacenter", meta.Datacenter, "cluster", meta.Cluster)
	return consensus.Seed(cfg, meta.Term, func(w io.Writer) error { return state.WriteSnapshot(w, view.Recovering(consensus.SeedIndex)) })
}

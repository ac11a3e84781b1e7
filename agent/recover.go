package agent

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"github.com/muster-sd/muster/agent/consensus"
	"github.com/muster-sd/muster/agent/datadir"
	"github.com/muster-sd/muster/agent/files"
	"github.com/muster-sd/muster/agent/internal/recovery"
	"github.com/muster-sd/muster/agent/state"
)

// preparation is a recovery file or a peers file in a server's data directory.
type preparation struct {
	dir    *datadir.Dir
	id     string
	path   string
	rank   recovery.Rank
	listed []string // the node IDs in a peers file
	hasLog bool
}

// readPreparation returns nil if the server is not prepared for a recovery. It also does for a peers
// file that cannot be applied, which Raft then rejects.
func readPreparation(p *process, n *identity) (*preparation, error) {
	if raftDir(p, n) == "" {
		return nil, nil
	}
	r := &preparation{dir: n.dir, id: n.id, path: filepath.Join(n.dir.Raft(), consensus.PeersFile)}
	peers, _ := consensus.ReadPeersFile(r.path)
	for _, peer := range peers {
		r.listed = append(r.listed, peer.ID)
	}
	if !n.dir.Recovering() && !slices.Contains(r.listed, n.id) {
		return nil, nil
	}
	if err := checkOwner(n.dir, n.id); err != nil {
		return nil, err
	}
	stored, err := consensus.Inspect(n.dir.Raft())
	if err != nil && (!errors.Is(err, fs.ErrNotExist) || errors.Is(err, consensus.ErrDamaged)) {
		return nil, err
	}
	r.hasLog = stored.LastIndex > 0
	switch {
	case n.dir.Recovering():
		return r, r.readSnapshot(stored)
	case !r.hasLog && len(r.listed) == 1:
		return nil, nil
	case r.hasLog:
		current := recovery.Dir(n.dir.Raft()).LastLeader()
		if current.IsZero() {
			current = n.dir.LogWritten()
		}
		r.rank = recovery.Rank{Term: stored.LastTerm, Index: stored.LastIndex, At: max(current.Unix(), 0)}
	}
	return r, nil
}

// readSnapshot verifies and ranks the recovery file. Raft data beside it can only be that of an interrupted attempt.
func (r *preparation) readSnapshot(stored consensus.Inspection) error {
	r.path, r.listed = filepath.Join(r.dir.Path(), datadir.RecoveryFile), nil
	if r.hasLog && (stored.LastIndex != consensus.SeedIndex || stored.SnapshotIndex != consensus.SeedIndex) {
		return r.snapshotError(fmt.Errorf("%s already has Raft data, up to index %d", r.dir.Raft(), stored.LastIndex))
	}
	file, err := os.Open(r.path)
	if err != nil {
		return r.snapshotError(err)
	}
	defer file.Close()
	meta, err := state.ScanArchive(file, func(any) {})
	if err != nil {
		return r.snapshotError(err)
	}
	r.rank = recovery.Rank{Snapshot: true, Index: max(meta.Index, 1), At: max(meta.At.Unix(), 0)}
	return nil
}

func (r *preparation) snapshotError(err error) error {
	return fmt.Errorf("cannot recover from the snapshot %s: %w; fix the cause, or delete that file to cancel the recovery", r.path, err)
}

// exists reports whether the operator has not deleted the file meanwhile.
func (r *preparation) exists() bool {
	_, err := os.Lstat(r.path)
	return !errors.Is(err, fs.ErrNotExist)
}

// begin lets this server recover alone when Raft starts.
func (r *preparation) begin() error {
	if err := recovery.Dir(r.dir.Raft()).Forget(); err != nil || r.rank.Snapshot {
		return err
	}
	return files.Replace(r.path, ".*.tmp", fmt.Appendf(nil, "[{\"id\": %q}]\n", r.id), 0o644)
}

// cancel ends the preparation for good, so that it cannot take effect during a later outage of the running cluster.
// It deletes no data.
func (r *preparation) cancel(outcome recovery.Outcome, leader, address string, now time.Time, log *slog.Logger) error {
	if r.hasLog && (outcome == recovery.Yield || r.rank.Snapshot) {
		kept, err := r.dir.SetRaftAside(now)
		if err != nil {
			return err
		}
		log.Warn("another server has recovered the cluster: joining it without this server's Raft data", "leader", leader, "kept_in", kept)
		if !r.rank.Snapshot {
			return os.Remove(filepath.Join(kept, consensus.PeersFile))
		}
	}
	if r.rank.Snapshot {
		kept, err := r.dir.SetRecoveryAside()
		if err == nil {
			log.Warn("not recovering from the snapshot, because a cluster with a leader is running: joining it", "leader", leader, "kept_in", kept,
				"fix", `if that cluster lacks the data, use "muster snapshot restore"; otherwise delete the file, which contains all tokens`)
		}
		return err
	}
	if !r.hasLog {
		log.Info("joining the running cluster as an empty server", "leader", leader)
		return errors.Join(os.Remove(r.path), files.SyncFolder(r.dir.Raft()))
	}
	// A rehearsal must not take the place of a member that is stopped, and so cannot be found by checkOriginal.
	dir := recovery.Dir(r.dir.Raft())
	if former, _ := dir.MovedFrom(address); former != address {
		return refuseCopy(&recovery.CopyError{Original: former, Dir: dir})
	}
	log.Warn("not applying the peers file, because a cluster with a leader is running", "leader", leader,
		"fix", "to recover from this server all the same, stop that cluster's servers, and prepare this one again")
	return errors.Join(os.Remove(r.path), files.SyncFolder(r.dir.Raft()))
}

// recoverFromSnapshot turns the directory's recovery file, if there is one, into Raft data. The command that
// wrote the file could not do that, because the node ID depends on the agent's configuration.
func recoverFromSnapshot(dir *datadir.Dir, cfg consensus.Config) error {
	if cfg.Dir == "" || !dir.Recovering() {
		return nil
	}
	r := preparation{path: filepath.Join(dir.Path(), datadir.RecoveryFile)}
	if err := seedRaft(r.path, cfg); err != nil {
		return r.snapshotError(err)
	}
	debug.FreeOSMemory() // Raft loads the state again
	if err := errors.Join(os.Remove(r.path), files.SyncFolder(dir.Path())); err != nil {
		return fmt.Errorf("cannot remove the snapshot after the recovery: %w", err)
	}
	return nil
}

func seedRaft(path string, cfg consensus.Config) error {
	began := cfg.Now()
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
	return consensus.Seed(cfg, meta.Term, func(w io.Writer) error { return state.WriteSnapshot(w, view.RecoveringAt(consensus.SeedIndex, began)) })
}

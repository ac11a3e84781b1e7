package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

// RecoveryFile is the name of a snapshot file in the data directory. At its next start, a server
// recovers the cluster from this file.
const RecoveryFile = "recovery.snap"

// Recovering reports whether the directory has a [RecoveryFile].
func (d *Dir) Recovering() bool {
	_, err := os.Lstat(filepath.Join(d.path, RecoveryFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// CheckRecovery returns an error unless path is a data directory without Raft data.
func CheckRecovery(path string) error {
	// Do not create a missing directory. Only the operator knows which user must own it. Also, if
	// the path was mistyped, the real server would start without the snapshot.
	if info, err := os.Stat(path); err != nil {
		return fmt.Errorf("cannot use the data directory: %w; it must exist and belong to the agent's user", err)
	} else if !info.IsDir() {
		return fmt.Errorf("%s is not a directory; specify the server's data directory (data_dir)", path)
	}
	if err := checkFormat(path); err != nil {
		return err
	}
	if raft := filepath.Join(path, raftDir); holdsAnything(raft) {
		return fmt.Errorf("%s has Raft data, which may be newer than the snapshot; recover from that data, or stop the server and move %s away", path, raft)
	}
	return nil
}

// PrepareRecovery atomically creates or replaces the [RecoveryFile] of a directory that passes
// [CheckRecovery]. If root calls it, the file belongs to the directory's owner. It creates no other
// file, not even the lock.
//
// The command that prepares a recovery cannot create Raft data itself, because the node ID depends
// on the agent's configuration. The agent converts the file when the recovery begins.
func PrepareRecovery(path string, write func(io.Writer) error) error {
	if err := CheckRecovery(path); err != nil {
		return err
	}
	file, err := os.CreateTemp(path, SnapshotFilePattern)
	if err != nil {
		return fmt.Errorf("cannot write to the data directory: %w", err)
	}
	defer os.Remove(file.Name()) // no effect after the rename
	defer file.Close()
	if err := inheritOwner(file, path); err != nil {
		return err
	}
	if err := write(file); err != nil {
		return err
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := CheckRecovery(path); err != nil { // check again, because a server may have started meanwhile
		return err
	}
	if err := os.Rename(file.Name(), filepath.Join(path, RecoveryFile)); err != nil {
		return err
	}
	return atomicfile.SyncFolder(path)
}

// unusedRecoveryFile is the name to which a [RecoveryFile] is renamed if the server joins a running
// cluster instead of recovering.
const unusedRecoveryFile = "recovery.unused.snap"

// SetRecoveryAside renames the [RecoveryFile], and returns its new path.
func (d *Dir) SetRecoveryAside() (string, error) { return d.rename(RecoveryFile, unusedRecoveryFile) }

// SetRaftAside renames the Raft directory, so that the server starts without data, and returns its new path.
func (d *Dir) SetRaftAside(now time.Time) (string, error) {
	return d.rename(raftDir, raftDir+".before-"+now.UTC().Format("20060102T150405Z"))
}

func (d *Dir) rename(from, to string) (string, error) {
	from, to = filepath.Join(d.path, from), filepath.Join(d.path, to)
	if err := os.Rename(from, to); err != nil {
		return "", fmt.Errorf("cannot join the running cluster: %w; move %s or its contents away, and start the server again", err, from)
	}
	return to, atomicfile.SyncFolder(d.path)
}

// LogWritten returns the latest modification time of the Raft log's files, or zero.
func (d *Dir) LogWritten() (last time.Time) {
	entries, _ := os.ReadDir(filepath.Join(d.Raft(), "wal"))
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

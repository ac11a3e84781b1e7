package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

const (
	// stableFile is Raft's stable store: the current term and vote.
	stableFile = "raft.db"
	// newStableFile is the temporary name of raft.db while it is being created. An empty or partial
	// raft.db therefore always means corruption.
	newStableFile = "raft.db.new"
)

// The keys under which Raft keeps its vote in the stable store.
const (
	KeyVoteTerm      = "LastVoteTerm"
	KeyVoteCandidate = "LastVoteCand"
)

var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte(KeyVoteTerm)
	keyLastVoteCand = []byte(KeyVoteCandidate)
)

// openStable opens raft.db, and creates it if the directory has no Raft data. It also returns the
// log of disk format 1 in that file, which may be empty.
func openStable(dir string, initialize func() error) (*raftboltdb.BoltStore, *legacyLog, error) {
	path := filepath.Join(dir, stableFile)
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		if err := initStable(dir, initialize); err != nil {
			return nil, nil, err
		}
	case err != nil:
		return nil, nil, fmt.Errorf("cannot open the Raft log: %w", err)
	case info.Size() == 0:
		return nil, nil, damaged(path, dir, errors.New("the file is empty"))
	}
	old, err := checkStable(path, dir)
	if err != nil {
		return nil, nil, err
	}
	stable, err := openBolt(path, dir, false)
	return stable, old, err
}

// initStable creates raft.db, unless other Raft data shows that the file was lost.
func initStable(dir string, initialize func() error) error {
	path := filepath.Join(dir, stableFile)
	names, err := snapshotNames(dir)
	if err != nil {
		return err
	}
	if len(names) > 0 {
		return damaged(path, dir, fmt.Errorf("the file is missing, but there are snapshots (%s)", names[0].text))
	}
	if _, err := os.Stat(filepath.Join(dir, walDirName)); !errors.Is(err, os.ErrNotExist) {
		return errors.Join(err, damaged(path, dir, fmt.Errorf("the file is missing, but there is a log (%s)", walDirName)))
	}
	if err := initialize(); err != nil {
		return fmt.Errorf("cannot initialize the Raft directory: %w", err)
	}
	return createStable(dir, nil)
}

// createStable atomically replaces raft.db with a file that holds values.
func createStable(dir string, values map[string][]byte) error {
	unfinished := filepath.Join(dir, newStableFile)
	if err := os.Remove(unfinished); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot remove an incomplete %s: %w", stableFile, err)
	}
	stable, err := openBolt(unfinished, dir, false)
	if err != nil {
		return err
	}
	for key, value := range values {
		err = errors.Join(err, stable.Set([]byte(key), value))
	}
	if err := errors.Join(err, stable.Close()); err != nil {
		return fmt.Errorf("cannot create %s: %w", stableFile, err)
	}
	if err := os.Rename(unfinished, filepath.Join(dir, stableFile)); err != nil {
		return fmt.Errorf("cannot create %s: %w", stableFile, err)
	}
	return atomicfile.SyncFolder(dir)
}

// boltOptions returns the options for opening raft.db.
func boltOptions(readOnly bool) *bbolt.Options {
	return &bbolt.Options{
		Timeout: LockTimeout, // zero would wait forever
		// The freelist is rebuilt on open instead of written on every commit.
		NoFreelistSync: true,
		FreelistType:   bbolt.FreelistMapType,
		ReadOnly:       readOnly,
	}
}

// openBolt opens a stable store. Every commit is synced to disk.
func openBolt(path, dir string, readOnly bool) (stable *raftboltdb.BoltStore, err error) {
	panicked := withoutPanic(func() error {
		stable, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: boltOptions(readOnly), MsgpackUseNewTimeFormat: true})
		return nil
	})
	if err = errors.Join(panicked, err); err != nil {
		return nil, boltError(path, dir, err)
	}
	return stable, nil
}

// checkStable validates the file's structure before bolt reads it. On a corrupt page,
// bolt can panic in its own goroutine, fault on unmapped memory or loop forever.
func checkStable(path, dir string) (*legacyLog, error) {
	// In read-only mode, bolt locks the file and reads only the meta pages. It releases the lock by
	// closing the file. A child process that is forked meanwhile would inherit the descriptor and
	// keep the lock until its exec, so block forks until the file is closed.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	var lock *bbolt.DB
	err := withoutPanic(func() (err error) {
		lock, err = bbolt.Open(path, 0o600, boltOptions(true))
		return err
	})
	if err != nil {
		return nil, boltError(path, dir, err)
	}
	defer lock.Close()
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("cannot open the Raft log: %w", err)
	}
	old := &legacyLog{dir: dir, pageSize: lock.Info().PageSize, size: info.Size()}
	if err := checkPages(path, old.pageSize, func(_, _ []byte) error { old.entries++; return nil }); err != nil {
		return nil, damaged(path, dir, err)
	}
	return old, nil
}

// boltError converts an error from opening a bolt file into ErrLocked, ErrDamaged or a plain I/O
// error.
func boltError(path, dir string, err error) error {
	_, isPathError := errors.AsType[*os.PathError](err)
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return fmt.Errorf("%w: cannot lock %s within %v: another process has it open; stop that process, or use another data directory", ErrLocked, path, LockTimeout)
	case isPathError:
		return fmt.Errorf("cannot open the Raft log: %w", err)
	}
	return damaged(path, dir, err)
}

// isNotFound reports whether a stable store lacks a key. Raft compares the error text,
// so wrappers must return this error unchanged.
func isNotFound(err error) bool { return err != nil && err.Error() == "not found" }

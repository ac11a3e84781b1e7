// Package storage keeps the Raft log, the term and vote, and the snapshots of one server.
// It validates them at startup, repairs the log after failed writes, and bounds its size.
package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/internal/sys/private"
	"github.com/muster-sd/muster/internal/sys/vfs"
)

// DataDir is the agent's data directory.
type DataDir interface {
	// Outdate marks the directory so that releases that keep the log in raft.db refuse to use it.
	// They would otherwise find no log in that file, and treat the server as empty. Open calls Outdate
	// before it records the log's move out of raft.db, which happens once for each Raft directory.
	Outdate() error
}

// Options configures a [Store].
type Options struct {
	// Dir is the Raft directory. Empty keeps everything in memory.
	Dir string
	// Server is the node name, for error messages.
	Server string
	// Reserve is the free space in bytes that [Store.Admit] protects.
	Reserve int64
	// Logger must not be nil.
	Logger hclog.Logger
	// FS is the file system through which the log files are written. If it is nil, the operating
	// system's is used.
	FS vfs.FS
	// Machine validates each command after the newest snapshot. Calls are concurrent.
	Machine interface{ CheckEntry(data []byte) error }
	DataDir DataDir
	// Initialize is called before raft.db is created in an empty directory.
	Initialize func() error
	// BeforeChange, if it is not nil, lets tests fail any change to the log files.
	BeforeChange func(change string) error
	// DiskSpace calls [DiskSpace], unless a test injects a fault.
	DiskSpace func(dir string) (Space, error)
}

// Store holds the three stores that Raft needs.
type Store struct {
	Log       *Log
	Stable    raft.StableStore
	Snapshots *Snapshots
	// Found describes the data that Open found.
	Found Summary

	dir    string
	logger hclog.Logger
	guard  *spaceGuard // nil for an in-memory store
	files  []io.Closer
}

// Open validates and opens a Raft directory, creating it if necessary. It migrates older
// formats and cleans up after a crash. Corrupt data returns ErrDamaged.
func Open(opts Options) (*Store, error) {
	s := &Store{dir: opts.Dir, logger: opts.Logger}
	if s.dir == "" {
		memory := raft.NewInmemStore()
		s.Log, s.Stable = &Log{LogStore: memory}, memory
		s.Snapshots = &Snapshots{store: raft.NewInmemSnapshotStore()}
		return s, nil
	}
	meter := &spaceMeter{diskSpace: opts.DiskSpace}
	s.guard = &spaceGuard{server: opts.Server, dir: s.dir, reserve: opts.Reserve, measure: meter.measure}
	if err := s.open(opts); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Store) open(opts Options) error {
	// Only the owner may read the directory, because the data includes secrets.
	if err := private.MkdirAll(s.dir); err != nil {
		return fmt.Errorf("cannot create the Raft directory: %w", err)
	}
	stable, legacy, err := openStable(s.dir, opts.Initialize)
	if err != nil {
		return err
	}
	if stable, err = migrateLog(opts, stable, legacy); stable != nil {
		s.Stable, s.files = stable, append(s.files, stable)
	}
	if err != nil {
		return err
	}
	scanned, repair, err := opts.walDir().scan(s.dir, opts.Machine.CheckEntry)
	if err != nil {
		return err
	}
	if err := repair(s.logger); err != nil {
		return fmt.Errorf("cannot open the Raft log: %w", err)
	}
	log, err := openWAL(opts.walDir(), s.logger)
	if err != nil {
		return s.LogError(err)
	}
	s.Log, s.files = &Log{LogStore: log, sizes: scanned.sizes}, append(s.files, log)
	if err := s.openSnapshots(); err != nil {
		return err
	}
	if err := errors.Join(stable.Sync(), s.syncDirs(opts.walDir())); err != nil {
		return err
	}
	s.Found, err = s.summarize(scanned)
	if err != nil {
		return err
	}
	s.Snapshots.newest, s.Snapshots.size = Position{s.Found.Snapshot.Index, s.Found.Snapshot.Term}, s.Found.Snapshot.Size
	if err := s.dropSuperseded(); err != nil {
		return err
	}
	return s.undoPartialBootstrap()
}

// syncDirs syncs the Raft directory and its subdirectories. A process that crashed may have created
// or removed files without syncing the directories, and this process is about to rely on those
// changes.
func (s *Store) syncDirs(log walDir) (err error) {
	for _, dir := range []string{log.dir, filepath.Join(s.dir, snapshotDir), s.dir} {
		err = errors.Join(err, log.fs.SyncDir(dir))
	}
	if err != nil {
		return fmt.Errorf("cannot sync the Raft directory: %w", err)
	}
	_ = log.fs.SyncDir(filepath.Dir(s.dir)) // the parent directory may not be readable
	return nil
}

// Unverified returns the range of log entries up to the newest snapshot's index, if the log does
// not contain the snapshot's last entry. Those entries may then be uncommitted entries of a deposed
// leader. found is false if there are no such entries.
func (s *Store) Unverified() (first, last uint64, found bool, err error) {
	snapshot, _ := s.Snapshots.Newest()
	if first, err = s.Log.FirstIndex(); err != nil || first == 0 || first > snapshot.Index {
		return 0, 0, false, err
	}
	if last, err = s.Log.LastIndex(); err != nil || last < snapshot.Index {
		return first, last, err == nil, err
	}
	var entry raft.Log
	err = s.Log.GetLog(snapshot.Index, &entry)
	return first, snapshot.Index, err == nil && entry.Term != snapshot.Term, err
}

// dropSuperseded removes the entries that conflict with the newest snapshot: those that
// [Store.Unverified] returns, or the whole log if Summary.Superseded is true.
func (s *Store) dropSuperseded() error {
	first, last, found, err := s.Unverified()
	if s.Found.Superseded {
		first, last, found = s.Found.FirstIndex, s.Found.ReplayIndex, true
	}
	if err != nil || !found {
		return err
	}
	if err := s.Log.DeleteRange(first, last); err != nil {
		return fmt.Errorf("cannot remove entries %d to %d, which the snapshot has replaced: %w", first, last, err)
	}
	if s.Found.Superseded {
		s.Found, err = s.summarize(new(scan))
	}
	return err
}

func (s *Store) openSnapshots() error {
	path := filepath.Join(s.dir, snapshotDir)
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot create the snapshot directory: %w", err)
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(s.dir, RetainedSnapshots, s.logger)
	if err != nil {
		return fmt.Errorf("cannot use the snapshot directory %s: %w", path, err)
	}
	s.Snapshots = &Snapshots{store: &guardedSnapshots{SnapshotStore: store, dir: s.dir, guard: s.guard}}
	return checkSnapshots(s.dir, s.logger)
}

// undoPartialBootstrap resets the term to zero if a bootstrap crashed after storing term 1 but
// before storing its entry. In that state, Raft would neither bootstrap again nor hold an election.
// The reset is safe because no vote was cast.
func (s *Store) undoPartialBootstrap() error {
	if s.Found.Term != 1 || s.Found.VotedTerm != 0 || s.Found.LastIndex != 0 {
		return nil
	}
	s.Found.Term = 0
	return s.Stable.SetUint64(keyCurrentTerm, 0)
}

// Admit returns ErrFull if a command of the given size would use the reserve. inFlight is
// the size of all commands that are not on disk yet, including this one. Admit returns nil if the
// free space cannot be measured within spaceTimeout.
func (s *Store) Admit(bytes, inFlight int) error { return s.guard.admit(bytes, inFlight) }

// Space returns the size and free space of the store's file system. It returns false for an
// in-memory store, or if the measurement fails or takes longer than spaceTimeout.
func (s *Store) Space() (Space, bool) {
	if s.guard == nil {
		return Space{}, false
	}
	space, err := s.guard.measure(s.dir)
	return space, err == nil
}

// Close closes the files. Raft must have stopped.
func (s *Store) Close() (err error) {
	for _, file := range s.files {
		err = errors.Join(err, file.Close())
	}
	return err
}

package storage

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
)

// guardedSnapshots is a snapshot store that keeps snapshots from filling the disk, and removes
// failed snapshots. Raft's file store leaves failed snapshots behind, which would keep the disk
// full until the next start.
type guardedSnapshots struct {
	raft.SnapshotStore
	dir   string
	guard *spaceGuard
}

// Create starts a snapshot. Free space is first checked after snapshotCheckBytes, so a
// small state can be compacted even on a nearly full disk.
func (s *guardedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, transport)
	if err != nil {
		s.sweep(fmt.Sprintf("%d-%d-", term, index))
		return nil, err
	}
	keepPrivate(filepath.Join(s.dir, snapshotDir)) // also fixes the snapshots that earlier releases wrote
	guarded := &guardedSink{SnapshotSink: sink, store: s}
	if _, previous, _ := newestMeta(s.dir); previous != nil {
		guarded.claimed = previous.Size
		s.guard.claim(previous.Size)
	}
	return guarded, nil
}

// keepPrivate restricts a directory tree to its owner; Raft's file store relies on the
// umask. Errors are ignored because the enclosing Raft directory is private too.
func keepPrivate(directory string) {
	_ = filepath.WalkDir(directory, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case entry.IsDir():
			_ = os.Chmod(path, 0o700)
		case entry.Type().IsRegular():
			_ = os.Chmod(path, 0o600)
		}
		return nil
	})
}

// sweep removes the incomplete snapshots whose names begin with prefix.
func (s *guardedSnapshots) sweep(prefix string) {
	directory := filepath.Join(s.dir, snapshotDir)
	entries, err := os.ReadDir(directory)
	if err != nil {
		return // the next start also removes incomplete snapshots
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), prefix) || !strings.HasSuffix(entry.Name(), snapshotUnfinished) {
			continue
		}
		path := filepath.Join(directory, entry.Name())
		// Raft keeps the file open after an error, so removal alone frees no space.
		_ = os.Truncate(filepath.Join(path, snapshotState), 0)
		_ = os.RemoveAll(path)
	}
}

// guardedSink is a snapshot that is being written.
type guardedSink struct {
	raft.SnapshotSink
	store     *guardedSnapshots
	unchecked int   // bytes written since the last free space check
	claimed   int64 // the bytes that this snapshot is still expected to write
}

// release gives back up to the given number of bytes of the free disk space that was reserved for
// this snapshot, so that the log may use them.
func (s *guardedSink) release(bytes int64) {
	bytes = min(bytes, s.claimed)
	s.claimed -= bytes
	s.store.guard.claimed.Add(-bytes)
}

// Write appends to the snapshot if there is enough free space.
func (s *guardedSink) Write(data []byte) (int, error) {
	s.unchecked += len(data)
	if s.unchecked >= snapshotCheckBytes {
		s.unchecked = 0
		if err := s.store.guard.admitSnapshot(); err != nil {
			return 0, err
		}
	}
	defer s.release(int64(len(data)))
	return s.SnapshotSink.Write(data)
}

// Close completes the snapshot. If that fails, it removes the snapshot and returns the error.
func (s *guardedSink) Close() error { return s.cleanUp(s.SnapshotSink.Close()) }

// Cancel removes the snapshot.
func (s *guardedSink) Cancel() error { return s.cleanUp(s.SnapshotSink.Cancel()) }

func (s *guardedSink) cleanUp(err error) error {
	s.release(s.claimed)
	if err != nil {
		s.store.sweep(s.ID() + snapshotUnfinished)
	}
	return err
}

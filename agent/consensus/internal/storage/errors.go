package storage

import (
	"errors"
	"fmt"
	"path/filepath"
)

// Package consensus exports and documents these errors under the same names.
var (
	ErrFull    = errors.New("too little disk space")
	ErrDamaged = errors.New("stored data is damaged")
	ErrLocked  = errors.New("stored data is in use")
)

// damaged returns ErrDamaged for a file in the Raft directory dir, with recovery advice.
func damaged(path, dir string, cause error) error {
	return fmt.Errorf("%w: %s: %w; if the other servers have a leader, move the directory %s away and let this server rejoin the cluster; "+
		"if they cannot elect one, keep it and see \"muster operator raft recover -h\"; if there are none, restore a snapshot into a new cluster. "+
		"Do not start a server from an old copy of its data directory while other servers run: "+
		"it can erase acknowledged writes", ErrDamaged, path, cause, dir)
}

// LogError returns ErrDamaged for the log.
func (s *Store) LogError(cause error) error {
	return damaged(filepath.Join(s.dir, walDirName), s.dir, cause)
}

// stableError returns ErrDamaged for raft.db.
func (s *Store) stableError(cause error) error {
	return damaged(filepath.Join(s.dir, stableFile), s.dir, cause)
}

// SnapshotError returns ErrDamaged for the snapshot that Raft opened last, if opening it
// failed or restoreErr is not nil. Otherwise it returns nil.
func (s *Store) SnapshotError(restoreErr error) error {
	s.Snapshots.mu.Lock()
	defer s.Snapshots.mu.Unlock()
	cause := s.Snapshots.openErr
	if cause == nil && restoreErr != nil {
		cause = fmt.Errorf("the state machine cannot restore it: %w", restoreErr)
	}
	if cause == nil {
		return nil
	}
	return damaged(filepath.Join(s.dir, snapshotDir, s.Snapshots.opened), s.dir, cause)
}

package storage

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// Snapshots is a snapshot store that lists only the newest snapshot. If it listed more, Raft would
// silently skip a snapshot that it cannot restore, and start from an older state.
type Snapshots struct {
	// OnComplete, if not nil, receives the configuration index of each completed snapshot.
	// It must be set before Raft starts.
	OnComplete func(configurationIndex uint64)

	store raft.SnapshotStore

	mu      sync.Mutex
	newest  Position // the last entry of the newest completed snapshot
	size    int64    // the size of that snapshot, in bytes
	opened  string   // the ID last passed to Open
	openErr error
}

// Position identifies a log entry.
type Position struct{ Index, Term uint64 }

// List returns the newest snapshot, if there is one.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	snapshots, err := s.store.List()
	return snapshots[:min(1, len(snapshots))], err
}

// Open verifies the checksum of a snapshot and opens it.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.store.Open(id)
	s.mu.Lock()
	s.opened, s.openErr = id, err
	s.mu.Unlock()
	if err != nil {
		return nil, nil, err
	}
	return meta, &indexedSource{source, meta.Index}, nil
}

// Create starts a snapshot.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.store.Create(version, index, term, configuration, configurationIndex, transport)
	if err != nil {
		return nil, err
	}
	return &countingSink{SnapshotSink: sink, store: s, index: index, completed: func(size int64) {
		if s.OnComplete != nil {
			s.OnComplete(configurationIndex)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if index >= s.newest.Index {
			s.newest, s.size = Position{index, term}, size
		}
	}}, nil
}

// Newest returns the last entry and the size of the newest completed snapshot, or zeros.
func (s *Snapshots) Newest() (last Position, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest, s.size
}

// countingSink counts the bytes of a snapshot, and passes the total to completed once the snapshot
// is durable.
type countingSink struct {
	raft.SnapshotSink
	store     *Snapshots
	index     uint64
	completed func(size int64)
	size      int64
	// ended is set by Close and Cancel. It is needed because the library's Close returns nil after
	// an earlier Close or Cancel.
	ended bool
}

// Write appends to the snapshot.
func (s *countingSink) Write(data []byte) (int, error) {
	n, err := s.SnapshotSink.Write(data)
	s.size += int64(n)
	return n, err
}

// Close completes the snapshot. If a newer snapshot has arrived from the leader meanwhile, Close
// discards this one and returns an error, because Raft would otherwise treat this older snapshot as
// its newest.
func (s *countingSink) Close() error {
	if newest, _ := s.store.Newest(); newest.Index > s.index && !s.ended {
		return errors.Join(fmt.Errorf("the snapshot at index %d is superseded by one at index %d", s.index, newest.Index), s.Cancel())
	}
	err := s.SnapshotSink.Close()
	if err == nil && !s.ended {
		s.completed(s.size)
	}
	s.ended = true
	return err
}

// Cancel discards the snapshot.
func (s *countingSink) Cancel() error {
	s.ended = true
	return s.SnapshotSink.Cancel()
}

// indexedSource is an open snapshot with its last index.
type indexedSource struct {
	io.ReadCloser
	index uint64
}

// SnapshotIndex returns the last index of the snapshot that Raft passes to FSM.Restore.
func SnapshotIndex(source io.ReadCloser) (uint64, bool) {
	for {
		switch s := source.(type) {
		case *indexedSource:
			return s.index, true
		case raft.ReadCloserWrapper:
			source = s.WrappedReadCloser()
		default:
			return 0, false
		}
	}
}

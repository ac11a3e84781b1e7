package storage

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// Seed gives a store without entries its first snapshot. The store must then be reopened.
func (s *Store) Seed(at Position, configuration raft.Configuration, write func(io.Writer) error) error {
	// The term comes first, because a snapshot of a later term counts as damage.
	if err := s.Stable.SetUint64(keyCurrentTerm, max(at.Term, s.Found.Term)); err != nil {
		return s.stableError(err)
	}
	_, transport := raft.NewInmemTransport("") // only encodes addresses, in a format that is no longer read
	defer transport.Close()
	sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, at.Index, at.Term, configuration, at.Index, transport)
	if err != nil {
		return err
	}
	if err := write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

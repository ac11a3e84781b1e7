package storage

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// Seed gives a store without entries its first snapshot. The store must then be reopened.
func (s *Store) Seed(at Position, configuration raft.Configuration, write func(io.Writer) error) error {
	// Store the term before the snapshot. If a crash left a snapshot with a later term than the
	// stored one, the next start would report damage.
	if err := s.Stable.SetUint64(keyCurrentTerm, max(at.Term, s.Found.Term)); err != nil {
		return s.stableError(err)
	}
	// Raft uses the transport only to encode addresses for an obsolete snapshot field.
	_, transport := raft.NewInmemTransport("")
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

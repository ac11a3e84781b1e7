package consensus

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
)

// SeedIndex is the Raft index of the snapshot that [Seed] writes. It is not 1, because a log that
// ends at index 1 counts as that of a newly bootstrapped cluster without data.
const SeedIndex = 2

// Seed initializes a Raft directory for a recovery from a snapshot. The server in cfg becomes the
// only voter, and the state is the snapshot data that write produces. The new term is greater than
// after. The directory must not have any log entries. Until the node is opened, it is safe to call
// Seed again, after a failure or a success. The indexes that clients see continue from the index in
// the snapshot, because the state stores their offset from the Raft index.
func Seed(cfg Config, after uint64, write func(io.Writer) error) (err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return err
	}
	s, err := openStores(cfg, cfg.raftConfig().Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	alone := []Peer{{ID: cfg.ID, Voter: true}}
	switch found := s.disk.Found; {
	case found.LastIndex == 0:
		// The terms of the lost servers are unknown, so use the Unix time as a term that exceeds
		// them. Otherwise, if such a server returned, Raft could mistake its entries for entries of
		// the new log.
		term := max(after+1, uint64(max(cfg.Clock.Now().Unix(), 0)))
		if err := s.disk.Seed(storage.Position{Index: SeedIndex, Term: term}, configurationOf(alone), write); err != nil {
			return fmt.Errorf("cannot write the first Raft snapshot in %s: %w", cfg.Dir, err)
		}
	case found.LastIndex != SeedIndex || !slices.Equal(peersOf(found.Snapshot.Configuration), alone):
		return fmt.Errorf("%s already has Raft data, up to index %d", cfg.Dir, found.LastIndex)
	}
	return s.fresh.clear()
}

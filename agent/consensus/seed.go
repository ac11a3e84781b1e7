package consensus

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
)

// SeedIndex is the Raft index of the snapshot that [Seed] writes. A log that ends at index 1 would
// count as that of a cluster without data.
const SeedIndex = 2

// Seed makes the server of cfg the only voter of a cluster whose state is the snapshot that write
// produces. Its term exceeds after. The Raft directory must have no entries. Seed can be repeated
// after any failure, and after it has succeeded, until the node is opened.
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
		// The lost servers used unknown terms. If one returns, Raft must not take its entries for this log's.
		term := max(after+1, uint64(max(cfg.Now().Unix(), 0)))
		if err := s.disk.Seed(storage.Position{Index: SeedIndex, Term: term}, configurationOf(alone), write); err != nil {
			return fmt.Errorf("cannot write the first Raft snapshot in %s: %w", cfg.Dir, err)
		}
	case found.LastIndex != SeedIndex || !slices.Equal(peersOf(found.Snapshot.Configuration), alone):
		return fmt.Errorf("%s already has Raft data, up to index %d", cfg.Dir, found.LastIndex)
	}
	return s.fresh.clear()
}

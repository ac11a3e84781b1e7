package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// compactor drives a Store whose log is in memory and whose entries all occupy 1 MiB.
type compactor struct {
	*Store
	t       *testing.T
	last    uint64
	written int64 // total size of all snapshots
}

func newCompactor(t *testing.T, space Space) *compactor {
	return &compactor{t: t, Store: &Store{
		Log: &Log{LogStore: raft.NewInmemStore()}, Snapshots: new(Snapshots), dir: t.TempDir(), logger: hclog.NewNullLogger(),
		guard: &spaceGuard{reserve: testReserve, measure: func(string) (Space, error) { return space, nil }},
	}}
}

// run appends entries and returns the greatest length that the log reached. The state
// grows with every entry up to maxState MiB.
func (c *compactor) run(entries int, maxState uint64) (longest uint64) {
	data := make([]byte, mebi-entryOverhead)
	for range entries {
		c.last++
		stored := c.Log.StoreLog(&raft.Log{Index: c.last, Data: data})
		first, _ := c.Log.FirstIndex()
		longest = max(longest, c.last-first+1)
		compacted := c.Compact(c.last, func() error {
			c.Snapshots.newest.Index, c.Snapshots.size = c.last, int64(min(c.last, maxState))*mebi
			c.written += c.Snapshots.size
			return nil
		})
		if err := errors.Join(stored, compacted); err != nil {
			c.t.Fatal(err)
		}
	}
	return longest
}

// The log stays bounded, and the snapshot cost is linear in the bytes written.
func TestRetention(t *testing.T) {
	const entries = 4096
	for _, c := range []struct {
		name           string
		free, total    int64  // MiB
		state, longest uint64 // MiB
		maxWritten     int64  // MiB
	}{
		{"small state", 1e6, 1e6, 1, 128, entries / 64},
		{"small disk", 200, 256, 1, 64, entries / 32},
		{"large state", 1e6, 1e6, 512, 1024, entries + 512},
		{"growing state", 1e6, 1e6, entries, entries, 2 * entries},
		{"low space", 100, 1e6, 512, 68, 9 * entries},
		{"full disk", 60, 1e6, 1, 8, entries / 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newCompactor(t, Space{c.free * mebi, c.total * mebi})
			if longest := s.run(entries, c.state); longest != c.longest || s.written > c.maxWritten*mebi {
				t.Errorf("the log reached %d MiB, want %d; snapshots wrote %d MiB, want at most %d", longest, c.longest, s.written/mebi, c.maxWritten)
			}
		})
	}
}

// Low space removes redundant data even if no snapshot fits, but no entry that is
// unapplied or newer than the snapshot.
func TestLowSpaceRemovesOnlyRedundantData(t *testing.T) {
	for _, c := range []struct{ snapshot, applied, first uint64 }{{0, 40, 1}, {20, 40, 17}, {30, 10, 7}, {90, 90, 37}} {
		s := newCompactor(t, Space{1e12, 1e12})
		s.run(40, 1)
		for _, name := range []string{"1-9-1", "1-10-2"} {
			if err := os.MkdirAll(filepath.Join(s.dir, snapshotDir, name), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		s.Snapshots.newest.Index = c.snapshot
		s.guard.measure = func(string) (Space, error) { return Space{0, 1e12}, nil }
		if err := s.Compact(c.applied, func() error { return ErrFull }); errors.Is(err, ErrFull) != (c.applied > c.snapshot) {
			t.Errorf("%+v: %v", c, err)
		}
		first, _ := s.Log.FirstIndex()
		if names, _ := snapshotNames(s.dir); first != c.first || len(names) != 1 || names[0].index != 10 {
			t.Errorf("%+v: the log begins at %d, snapshots %v", c, first, names)
		}
	}
}

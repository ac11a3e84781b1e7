package consensus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/agenttest/memnet"
	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/testenv"
)

// smallDisk mounts a tmpfs of the given size until the test ends, and returns its path.
func smallDisk(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("cannot mount a small file system here: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fill uses up the free space of a file system, except for but bytes. It returns a function that
// frees the space again.
func fill(t *testing.T, dir string, but int64) (empty func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	s, err := storage.DiskSpace(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(f, zeros{}, s.Free-but); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}

// fat is a counter whose snapshots are large.
type fat struct{ counter }

func (f *fat) Snapshot() (raft.FSMSnapshot, error) {
	small, err := f.counter.Snapshot()
	return counted(append(small.(counted), make([]byte, 6*mebi)...)), err
}

func (f *fat) Restore(source io.ReadCloser) error {
	data, err := io.ReadAll(source)
	if err != nil {
		return err
	}
	return f.counter.Restore(io.NopCloser(bytes.NewReader(data[:16])))
}

// huge is a size larger than everything that the test has stored before, so that free pages within
// a file cannot hold it.
const huge = 12 * mebi

// On a disk that is really full, no acknowledged write is lost, whichever operation is in progress.
// The server resumes by itself when space is freed.
func TestFullDisk(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, c := range []struct {
		name string
		// under is the operation that runs while the disk is full. It bypasses the check for free
		// space, as Raft's own records do.
		under func(t *testing.T, n *Node)
	}{
		{"a write", func(t *testing.T, n *Node) {
			if err := n.raft.Apply(padded(1000, huge), 0).Error(); err == nil || !strings.Contains(err.Error(), syscall.ENOSPC.Error()) {
				t.Errorf("a write onto a full disk: %v", err)
			}
		}},
		{"a snapshot", func(t *testing.T, n *Node) {
			if err := n.TakeSnapshot(t.Context()); err == nil {
				t.Error("a snapshot onto a full disk succeeded")
			}
			rest, err := os.ReadDir(filepath.Join(n.cfg.Dir, snapshotFolder))
			if len(rest) != 0 || err != nil {
				t.Errorf("left behind: %v, %v", rest, err)
			}
		}},
		{"a truncation", func(_ *testing.T, n *Node) {
			// Ignore the error. The truncation may even succeed, if it fits into space that the
			// files already have.
			last, _ := n.stores.log.LastIndex()
			_ = n.stores.log.DeleteRange(1, last/2)
		}},
		{"elections", func(t *testing.T, n *Node) {
			// Each failed write makes the leader step down. The server may win the next election if
			// its files still have room for a term, a vote and the first entry of the new term.
			for range 3 {
				if err := n.raft.Apply(padded(1000, huge), 0).Error(); err == nil {
					t.Error("a write onto a full disk succeeded")
				}
				_ = wait(n)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			disk := smallDisk(t, "48m")
			machine := new(fat)
			cfg := alone(filepath.Join(disk, "raft"), &machine.counter)
			cfg.FSM, cfg.Multiplier = machine, 1
			n := open(t, cfg)
			bootstrap(t, n)
			for range 20 {
				if _, err := n.Apply(t.Context(), padded(1, mebi/8), ApplyOptions{}); err != nil {
					t.Fatal(err)
				}
			}
			// First fill the disk until only part of the reserve is free, so that commands are
			// rejected. Then fill it completely.
			empty := fill(t, disk, 8*mebi)
			remeasure(n)
			if _, err := n.Apply(t.Context(), padded(1000, 0), ApplyOptions{}); !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "8.0 MiB free, and a reserve of 12 MiB") {
				t.Errorf("Apply: %v", err)
			}
			empty()
			empty = fill(t, disk, 0)
			c.under(t, n)
			if sum, count := machine.state(); sum != 20 || count != 20 {
				t.Errorf("while it is full: %d of %d numbers", sum, count)
			}
			empty()
			await(t, n)
			remeasure(n)
			if _, err := n.Apply(t.Context(), padded(1, mebi), ApplyOptions{}); err != nil {
				t.Fatal(err)
			}
			// The 21 acknowledged writes each added 1, and must have been applied exactly once. The
			// failed writes each added 1000, and may have taken effect too.
			sum, _ := machine.state()
			if sum%1000 != 21 {
				t.Errorf("with room: %d", sum)
			}
			if err := n.TakeSnapshot(t.Context()); err != nil && c.name != "a truncation" {
				t.Error(err)
			}
			restartOnFullDisk(t, n, cfg, disk, sum)
		})
	}
}

// restartOnFullDisk stops a server and starts it again on a full disk. It then frees the space, and
// checks that the server still has all its data and accepts a write.
func restartOnFullDisk(t *testing.T, n *Node, cfg Config, disk string, want uint64) {
	t.Helper()
	stop(t, n)
	empty := fill(t, disk, 0)
	machine := new(fat)
	cfg.FSM, cfg.Stream = machine, memnet.New(1, 0).Peer("a")
	n = open(t, cfg)
	_ = wait(n) // the server may or may not win, depending on the room in its files
	empty()
	await(t, n)
	if sum, _ := machine.state(); sum != want {
		t.Errorf("after the restart: %d, want %d", sum, want)
	}
	if _, err := n.Apply(t.Context(), padded(1, 0), ApplyOptions{}); err != nil {
		t.Error(err)
	}
}

// wait waits for a leader for four election timeouts.
func wait(n *Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), 4*BaseTimeout)
	defer cancel()
	return n.WaitLeader(ctx)
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

package consensus

import (
	"encoding/binary"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/agent/consensus/internal/storage"
	"github.com/muster-sd/muster/internal/testenv"
)

// padded returns a command that adds the number add, followed by size bytes of padding.
func padded(add uint64, size int) []byte {
	return append(binary.BigEndian.AppendUint64(nil, add), make([]byte, size)...)
}

// simulatedDisk reports the space of a file system that contains only the Raft directory.
func simulatedDisk(total int64) func(string) (storage.Space, error) {
	return func(dir string) (storage.Space, error) {
		space := storage.Space{Free: total, Total: total}
		err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil { // compaction removes files concurrently
				space.Free -= info.Size()
			}
			return nil
		})
		return space, err
	}
}

// applyLarge applies count commands of half a MiB each.
func applyLarge(t *testing.T, n *Node, count int) {
	t.Helper()
	command := padded(1, mebi/2)
	for i := range count {
		if _, err := n.Apply(t.Context(), command, ApplyOptions{}); err != nil {
			t.Fatalf("command %d: %v", i+1, err)
		}
		synctest.Wait()
	}
}

// Large entries are compacted long before their number triggers a snapshot.
func TestLogIsBoundedInBytes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	where(t, func(t *testing.T, dir string) {
		synctest.Test(t, func(t *testing.T) {
			cfg := alone(dir, new(counter))
			cfg.faults.space = simulatedDisk(32 * mebi)
			n := open(t, cfg)
			bootstrap(t, n)
			applyLarge(t, n, 70)
			if first, err := n.stores.log.FirstIndex(); err != nil || first < 50 {
				t.Errorf("the log begins at %d, %v", first, err)
			}
			stop(t, n)
			if dir == "" {
				return
			}
			if count, err := reopen(t, dir); err != nil || count != 70 {
				t.Errorf("after a restart: %d commands, %v", count, err)
			}
		})
	})
}

// Servers that start with a log that fills the disk, and no snapshot, accept writes again.
func TestDiskFilledByLogRecovers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, ids := range [][]string{{"a"}, three} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			m := gather(t, dir, ids...)
			applyLarge(t, m.leader().Node, 34)
			m.agree(34, m.all...)
			m.stop()
			defer m.stop()
			for _, one := range m.all {
				one.cfg.faults.space = simulatedDisk(24 * mebi)
				if space, _ := one.cfg.faults.space(one.cfg.Dir); space.Free >= space.Total/4 {
					t.Fatalf("the disk is not full: %+v", space)
				}
				m.start(one)
			}
			m.until("all servers have free space", 10*time.Second, func() bool {
				return !slices.ContainsFunc(m.all, func(one *member) bool { return one.Stats().LastSnapshotIndex == 0 || one.Full() != nil })
			})
			applyLarge(t, m.leader().Node, 1)
			m.agree(35, m.all...)
		})
	}
}

// A follower that needs compacted entries catches up from the snapshot.
func TestFollowerBehindCompactedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, leader := trio(t)
		defer m.stop()
		behind := m.others(leader)[0]
		m.net.Isolate(behind.cfg.ID)
		applyLarge(t, leader.Node, 36)
		m.net.Heal()
		m.agree(37, m.all...)
		if behind.machine.restored == 0 {
			t.Error("the follower did not receive a snapshot")
		}
	})
}

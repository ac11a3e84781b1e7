package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/muster-sd/muster/internal/testenv"
)

// restoredData creates a Raft directory by applying three numbers, restoring a snapshot with 42
// numbers, and applying three more. The first entry after the snapshot is one of Raft's own.
func restoredData(t *testing.T) (dir string, in Inspection) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "raft")
	n := open(t, alone(dir, new(counter)))
	bootstrap(t, n)
	apply(t, n, 3)
	restoreCount(t, n, 42)
	apply(t, n, 3)
	stop(t, n)
	in, err := Inspect(dir)
	if err != nil {
		t.Fatal(err)
	}
	return dir, in
}

// restoreCount restores a snapshot of a state machine that has applied count numbers. It
// bypasses the log, as early releases did.
func restoreCount(t *testing.T, n *Node, count uint64) {
	t.Helper()
	data := string(append(number(100), number(count)...))
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: 2, Term: 1, Size: int64(len(data))}
	if err := n.raft.Restore(meta, strings.NewReader(data), 0); err != nil {
		t.Fatal(err)
	}
}

// removeFrom removes the entries from first to last from a log of disk format 1.
func removeFrom(t *testing.T, dir string, first, last uint64) {
	t.Helper()
	alter(t, dir, logBucket, func(logs *bbolt.Bucket) error {
		for index := first; index <= last; index++ {
			if err := logs.Delete(number(index)); err != nil {
				return err
			}
		}
		return nil
	})
}

// recoverOne recovers the server in dir with a peers file, and returns how many numbers its state
// machine then has.
func recoverOne(t *testing.T, dir string) uint64 {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, PeersFile), []byte(`[{"id":"a"}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	machine := new(counter)
	n := open(t, alone(dir, machine))
	await(t, n)
	if _, err := n.ReadIndex(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	_, count := machine.state()
	apply(t, n, 1)
	stop(t, n)
	if again, err := reopen(t, dir); err != nil || again != count+1 {
		t.Errorf("%d numbers after one more than %d and a restart, %v", again, count, err)
	}
	return count
}

// withHole returns a copy of dir in disk format 1. Releases with that format kept the entries
// before a restored snapshot, so the copy has such entries, with a gap at the snapshot's index.
func withHole(t *testing.T, dir string, snapshot uint64) string {
	t.Helper()
	dir = outdated(t, dir)
	votes, err := openVotes(dir)
	if err != nil {
		t.Fatal(err)
	}
	for index := uint64(1); index < snapshot; index++ {
		err = errors.Join(err, votes.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogNoop}))
	}
	if err := errors.Join(err, votes.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The log that a restore leaves behind can be inspected, started and recovered. That holds
// whichever entries up to the snapshot are missing, and however few entries follow it.
func TestHoleOfARestore(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	whole, about := restoredData(t)
	snapshot := about.SnapshotIndex
	if snapshot == 0 || about.FirstIndex != snapshot+1 || about.LastIndex != snapshot+4 || about.LastTerm != about.Term || len(about.Peers) != 1 {
		t.Fatalf("stored: %+v", about)
	}
	whole = withHole(t, whole, snapshot)
	for _, c := range []struct {
		name         string
		first, last  uint64 // the range of entries to remove
		index, count uint64 // the expected last index, and the expected count of applied numbers
	}{
		{"the hole alone", snapshot, snapshot, snapshot + 4, 45},
		{"older entries too", 3, snapshot - 1, snapshot + 4, 45},
		{"nothing older", 1, snapshot - 1, snapshot + 4, 45},
		{"nothing follows", snapshot + 1, snapshot + 4, snapshot, 42},
		{"no entry at all", 1, snapshot + 4, snapshot, 42},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := copied(t, whole)
			removeFrom(t, dir, c.first, c.last)
			in, err := Inspect(dir)
			if err != nil || in.LastIndex != c.index || in.LastTerm != about.SnapshotTerm || in.SnapshotIndex != snapshot || len(in.Peers) != 1 {
				t.Errorf("Inspect: %+v, %v", in, err)
			}
			if count := recoverOne(t, copied(t, dir)); count != c.count {
				t.Errorf("recovered %d of %d numbers", count, c.count)
			}
			if count, err := reopen(t, dir); err != nil || count < 42 {
				t.Errorf("started with %d numbers, %v", count, err)
			}
		})
	}
}

// Both Inspect and Open report damage if an entry after the snapshot is missing, even the first
// such entry.
func TestHoleAboveTheSnapshot(t *testing.T) {
	whole, about := restoredData(t)
	whole = withHole(t, whole, about.SnapshotIndex)
	for above := uint64(1); above <= 3; above++ {
		dir, missing := copied(t, whole), about.SnapshotIndex+above
		removeFrom(t, dir, missing, missing)
		_, inspecting := Inspect(dir)
		_, starting := reopen(t, dir)
		for what, err := range map[string]error{"Inspect": inspecting, "Open": starting} {
			if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), fmt.Sprintf("entry %d cannot be read", missing)) {
				t.Errorf("%s without entry %d: %v", what, missing, err)
			}
		}
	}
}

// Inspect rejects the same damaged data that would keep a server from starting.
func TestInspectRefusesDamage(t *testing.T) {
	whole, snapshots := stored(t)
	whole = outdated(t, whole)
	for name, damage := range map[string]func(dir string){
		"newest snapshot": func(dir string) { remove(t, filepath.Join(dir, snapshotFolder, snapshots[0])) },
		"no snapshot":     func(dir string) { remove(t, filepath.Join(dir, snapshotFolder)) },
		"entry 50":        func(dir string) { removeFrom(t, dir, 50, 50) },
	} {
		dir := copied(t, whole)
		damage(dir)
		if in, err := Inspect(dir); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %+v, %v", name, in, err)
		}
	}
}

// If a later leader's snapshot has replaced a deposed leader's entries, and Raft has not removed
// them yet, those entries are ignored and never reappear.
func TestReplacedEntries(t *testing.T) {
	whole, about := restoredData(t)
	s := openStorage(t, whole)
	var entries []*raft.Log
	for index := about.SnapshotIndex + 1; index <= about.LastIndex; index++ {
		entry := new(raft.Log)
		if err := s.Log.GetLog(index, entry); err != nil {
			t.Fatal(err)
		}
		entry.Term = about.SnapshotTerm - 1
		entries = append(entries, entry)
	}
	if err := errors.Join(s.Log.DeleteRange(about.SnapshotIndex+1, about.LastIndex), s.Log.StoreLogs(entries), s.Close()); err != nil {
		t.Fatal(err)
	}
	in, err := Inspect(whole)
	if err != nil || in.LastIndex != about.SnapshotIndex || in.LastTerm != about.SnapshotTerm {
		t.Errorf("Inspect: %+v, %v", in, err)
	}
	if count := recoverOne(t, copied(t, whole)); count != 42 {
		t.Errorf("recovered %d numbers", count)
	}
}

// If one of three servers has missed a restore, the other two have the newer log, and a recovery
// from either keeps all the data.
func TestRecoveryAfterARestore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		m := gather(t, dir, three...)
		leader := m.leader()
		apply(t, leader.Node, 3)
		m.agree(3, m.all...)
		behind := m.others(leader)[0]
		stop(t, behind.Node)
		m.all = m.others(behind)
		restoreCount(t, leader.Node, 42)
		leader = m.leader()
		apply(t, leader.Node, 1)
		m.agree(43, m.all...)
		m.stop()
		old, err := Inspect(behind.cfg.Dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, one := range m.all {
			in, err := Inspect(one.cfg.Dir)
			if err != nil || in.SnapshotIndex <= old.LastIndex || in.LastIndex <= in.SnapshotIndex || in.LastTerm < old.LastTerm {
				t.Errorf("%s has stored %+v, %v; the one that missed the restore %+v", one.cfg.ID, in, err, old)
			}
		}
		left := m.others(leader)[0]
		text := fmt.Sprintf(`[{"id":%q}]`, left.cfg.ID)
		if err := os.WriteFile(filepath.Join(left.cfg.Dir, PeersFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		m.all = []*member{left}
		m.start(left)
		m.leader()
		if _, count := left.machine.state(); count != 43 {
			t.Errorf("%d of 43 numbers", count)
		}
		m.stop()
	})
}

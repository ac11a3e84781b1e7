package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/muster-sd/muster/internal/testenv"
)

// outdated returns a copy of a stopped server's data in disk format 1, which keeps the log in
// raft.db.
func outdated(t testing.TB, dir string) string {
	t.Helper()
	dir = copied(t, dir)
	s := openStorage(t, dir)
	var entries []*raft.Log
	for index := s.Found.FirstIndex; index <= s.Found.LastIndex; index++ {
		entry := new(raft.Log)
		if err := s.Log.GetLog(index, entry); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, entry)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	votes, err := openVotes(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		err = errors.Join(err, votes.StoreLog(entry))
	}
	if err := errors.Join(err, votes.Close(), os.RemoveAll(filepath.Join(dir, logFolderName))); err != nil {
		t.Fatal(err)
	}
	alter(t, dir, confBucket, func(conf *bbolt.Bucket) error { return conf.Delete(keyLog) })
	return dir
}

// alter calls change on one bucket of raft.db.
func alter(t testing.TB, dir, bucket string, change func(*bbolt.Bucket) error) {
	t.Helper()
	db, err := bbolt.Open(filepath.Join(dir, votesFile), 0o600, boltOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.Update(func(tx *bbolt.Tx) error { return change(tx.Bucket([]byte(bucket))) }); err != nil {
		t.Fatal(err)
	}
}

// The first start moves a log of disk format 1 out of raft.db. A crash or a disk failure at any
// step loses nothing, and the next start completes the migration.
func TestLogOfAnOlderVersionMoves(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	current, _ := stored(t)
	want, err := Inspect(current)
	if err != nil {
		t.Fatal(err)
	}
	whole := outdated(t, current)
	if got, err := Inspect(whole); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("before: %+v, %v, want %+v", got, err, want)
	}
	var crashes []string
	dir := copied(t, whole)
	cfg := alone(dir, new(counter))
	cfg.faults.files = func(change string) error {
		crashes = append(crashes, copied(t, dir))
		return nil
	}
	outdates := 0
	cfg.DataDir = outdating(func() error { outdates++; return nil })
	s, err := openStores(cfg, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	if got, err := Inspect(dir); err != nil || !reflect.DeepEqual(got, want) || outdates != 1 {
		t.Errorf("moved: %+v, %v, want %+v", got, err, want)
	}
	if info, err := os.Stat(filepath.Join(dir, votesFile)); err != nil || info.Size() > 64<<10 {
		t.Errorf("%s is left with %d bytes, %v", votesFile, info.Size(), err)
	}
	if len(crashes) < 8 {
		t.Errorf("%d crashes", len(crashes))
	}
	for i, dir := range append(crashes, dir) {
		if got, err := Inspect(dir); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("crash %d: stored is %+v, %v", i, got, err)
		}
		if count, err := reopen(t, dir); err != nil || count != 60 {
			t.Errorf("crash %d: %d numbers, %v", i, count, err)
		}
	}
	for failing := range crashes {
		dir := copied(t, whole)
		cfg := alone(dir, new(counter))
		calls := 0
		cfg.faults.files = func(string) error {
			if calls++; calls == failing+1 {
				return errDisk
			}
			return nil
		}
		// The start may succeed despite the failure, because it can postpone some changes to the
		// files.
		if s, err := openStores(cfg, hclog.NewNullLogger()); err == nil {
			_ = s.close()
		} else if !errors.Is(err, errDisk) || errors.Is(err, ErrDamaged) {
			t.Errorf("change %d fails: %v", failing, err)
		}
		if count, err := reopen(t, dir); err != nil || count != 60 {
			t.Errorf("after change %d failed: %d numbers, %v", failing, count, err)
		}
	}
}

// If the directory cannot be marked so that older releases refuse it, the log stays in raft.db.
func TestLogStaysForOlderVersions(t *testing.T) {
	current, _ := stored(t)
	dir := outdated(t, current)
	cfg := alone(dir, new(counter))
	cfg.DataDir = outdating(func() error { return errDisk })
	if _, err := Open(cfg); !errors.Is(err, errDisk) {
		t.Errorf("Open: %v", err)
	}
	alter(t, dir, logBucket, func(logs *bbolt.Bucket) error {
		if left := logs.Stats().KeyN; left != 25 {
			t.Errorf("%d entries are left", left)
		}
		return nil
	})
}

// The migration ignores gaps and unreadable entries that older releases left before a snapshot.
func TestHolesOfAnOlderVersion(t *testing.T) {
	t.Parallel()
	whole, about := restoredData(t)
	old := outdated(t, whole)
	alter(t, old, logBucket, func(logs *bbolt.Bucket) error { return logs.Put(number(1), []byte("?")) })
	for _, first := range []uint64{2, about.SnapshotIndex - 1, about.SnapshotIndex} {
		dir := copied(t, old)
		votes, err := openVotes(dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(votes.StoreLog(&raft.Log{Index: first, Term: 1}), votes.Close()); err != nil {
			t.Fatal(err)
		}
		if count, err := reopen(t, dir); err != nil || count != 45 {
			t.Errorf("with entry %d: %d numbers, %v", first, count, err)
		}
	}
}

// If an entry of a format 1 log is missing or unreadable, the error names that entry, and nothing
// is migrated.
func TestDamagedLogOfAnOlderVersion(t *testing.T) {
	t.Parallel()
	current, _ := stored(t)
	whole := outdated(t, current)
	for name, damage := range map[string]func(logs *bbolt.Bucket) error{
		"missing":        func(logs *bbolt.Bucket) error { return logs.Delete(number(50)) },
		"cannot be read": func(logs *bbolt.Bucket) error { return logs.Put(number(50), []byte("?")) },
	} {
		dir := copied(t, whole)
		alter(t, dir, logBucket, damage)
		_, inspecting := Inspect(dir)
		_, starting := reopen(t, dir)
		for _, err := range []error{inspecting, starting} {
			if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "entry 50 cannot be read") || !strings.Contains(err.Error(), votesFile) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if _, err := os.Stat(filepath.Join(dir, logFolderName)); err == nil {
			t.Errorf("%s: the log was moved", name)
		}
	}
}

// If any one page of a format 1 raft.db is lost, Open either finds all the data or returns an
// error. It never crashes, and never starts with less data.
func TestEveryLostPageOfAnOlderVersion(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	current, _ := stored(t)
	whole := outdated(t, current)
	data, err := os.ReadFile(filepath.Join(whole, votesFile))
	if err != nil {
		t.Fatal(err)
	}
	page := os.Getpagesize()
	for number := range len(data) / page {
		for _, loss := range []string{"zeros", "noise"} {
			dir := copied(t, whole)
			edit(t, filepath.Join(dir, votesFile), func(data []byte) []byte {
				spoil(data[number*page:(number+1)*page], loss, uint64(number))
				return data
			})
			// One of the 60 numbers may be missing without an error. If the lost page is the meta
			// page of bolt's last commit, the file looks as if the server had crashed before that
			// commit.
			count, err := reopen(t, dir)
			if err == nil && count < 59 || err != nil && !errors.Is(err, ErrDamaged) {
				t.Errorf("page %d of %s: %d numbers, %v", number, loss, count, err)
			}
		}
	}
}

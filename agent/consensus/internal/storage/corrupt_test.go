package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/bbolt"
)

func FuzzCheckPages(f *testing.F) {
	dir := stableDir(f)
	whole, err := os.ReadFile(filepath.Join(dir, stableFile))
	if err != nil {
		f.Fatal(err)
	}
	page := os.Getpagesize()
	path := filepath.Join(f.TempDir(), "raft.db")
	f.Add(uint16(0), uint16(16), []byte{0})
	f.Add(uint16(3), uint16(8), []byte{1, 0, 255})
	f.Add(uint16(4), uint16(16), []byte{255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, number, offset uint16, patch []byte) {
		data := append([]byte(nil), whole...)
		at := min(int(number)*page+int(offset)%page, len(data))
		copy(data[at:], patch)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if checkPages(path, page, nil) != nil {
			return
		}
		// bolt must be able to read every file that checkPages accepts. On a corrupt file, it would
		// panic.
		db, err := bbolt.Open(path, 0o600, boltOptions(false))
		if err != nil {
			t.Fatalf("bolt: %v", err)
		}
		defer db.Close()
		if err := db.View(func(tx *bbolt.Tx) error {
			return tx.Bucket([]byte(logBucket)).ForEach(func(key, _ []byte) error {
				if len(key) != logKeyBytes {
					return fmt.Errorf("key %x", key)
				}
				return nil
			})
		}); err != nil {
			t.Fatal(err)
		}
	})
}

func FuzzSnapshotName(f *testing.F) {
	for _, text := range []string{"1-2-3", "2-40-1700000000000", "", "--", "01-2-3", "1-2-3.tmp", "-1-2-3", "99999999999999999999-1-1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name, err := parseSnapshotName(text)
		if err == nil && fmt.Sprintf("%d-%d-%d", name.term, name.index, name.time) != text {
			t.Errorf("%q was read as %+v", text, name)
		}
	})
}

func FuzzSnapshotMeta(f *testing.F) {
	f.Add([]byte(`{"Version":1,"ID":"1-2-3","Index":2,"Term":1,"Configuration":{"Servers":[{"ID":"a"}]}}`))
	f.Add([]byte(`{"Version":1,"ID":"1-2-3","Index":3}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = parseMeta(data, snapshotName{text: "1-2-3", term: 1, index: 2, time: 3})
	})
}

// A truncated raft.db is rejected even if it lost only free pages.
func TestTruncatedStableStore(t *testing.T) {
	dir := stableDir(t)
	path := filepath.Join(dir, stableFile)
	pageSize := os.Getpagesize()
	if err := checkPages(path, pageSize, nil); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	head, err := (&pageChecker{file: file, pageSize: pageSize}).meta()
	if err := errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, int64(head.pages-1)*int64(pageSize)); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(complete(Options{Dir: dir, Logger: hclog.NewNullLogger()})); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "truncated") || !strings.Contains(err.Error(), path) {
		t.Errorf("Open: %v", err)
	}
}

// stableDir returns a directory with a raft.db.
func stableDir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	if err := createStable(dir, map[string][]byte{"a": {1}, "b": {2}}); err != nil {
		t.Fatal(err)
	}
	return dir
}

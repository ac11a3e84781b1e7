//go:build unix

package datadir

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestRecoveryFileBelongsToTheDirectorysOwner(t *testing.T) {
	dir, owner := t.TempDir(), os.Geteuid()
	if owner == 0 {
		owner = 12345
		if err := os.Chown(dir, owner, owner); err != nil {
			t.Skipf("this user namespace has no other user: %v", err)
		}
	}
	if err := PrepareRecovery(dir, func(io.Writer) error { return nil }); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(dir, RecoveryFile))
	if err != nil {
		t.Fatal(err)
	}
	if uid := int(info.Sys().(*syscall.Stat_t).Uid); uid != owner || info.Mode() != 0o600 {
		t.Errorf("the file has the owner %d and the mode %v", uid, info.Mode())
	}
}

func TestRecoveryYieldsToAStartingServer(t *testing.T) {
	dir := t.TempDir()
	err := PrepareRecovery(dir, func(io.Writer) error {
		d, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		return os.MkdirAll(filepath.Join(d.Raft(), "wal"), 0o700)
	})
	if err == nil || exists(dir, RecoveryFile) {
		t.Errorf("returned %v", err)
	}
}

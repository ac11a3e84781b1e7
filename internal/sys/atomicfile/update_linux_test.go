package atomicfile_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/internal/sys/atomicfile"
)

func TestUpdate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o027))
	dir := t.TempDir()
	path, link := filepath.Join(dir, "real"), filepath.Join(dir, "link")
	if err := os.Symlink("real", link); err != nil {
		t.Fatal(err)
	}
	update := func(content string, mode os.FileMode, owner int) {
		t.Helper()
		if err := atomicfile.Update(link, []byte(content)); err != nil {
			t.Fatal(err)
		}
		text, _ := os.ReadFile(path)
		info, _ := os.Lstat(path)
		if left, _ := os.ReadDir(dir); string(text) != content || info.Mode() != mode || int(info.Sys().(*syscall.Stat_t).Uid) != owner || len(left) != 2 {
			t.Errorf("got %q with %v and %+v, beside %v", text, info.Mode(), info.Sys(), left)
		}
	}
	owner := os.Getuid()
	update("new", 0o640, owner)
	if os.Chown(path, 1234, 5678) == nil { // only root may do that
		owner = 1234
	}
	if err := os.Chmod(path, 0o604); err != nil {
		t.Fatal(err)
	}
	update("changed", 0o604, owner)

	// The ACL lets the user 33 read, but not the group.
	const name, list = "system.posix_acl_access", "\x02\x00\x00\x00" + "\x01\x00\x06\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\x21\x00\x00\x00" +
		"\x04\x00\x00\x00\xff\xff\xff\xff" + "\x10\x00\x04\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"
	if syscall.Setxattr(path, name, []byte(list), 0) == nil { // not every file system has ACLs
		update("again", 0o640, owner)
		got := make([]byte, len(list))
		if _, err := syscall.Getxattr(path, name, got); string(got) != list {
			t.Errorf("the ACL is %q: %v", got, err)
		}
	}

	for path, want := range map[string]string{dir + "/absent/file": "file: no such file or directory", os.DevNull: "not a regular file"} {
		if err := atomicfile.Update(path, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}

package agentcmd

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestPidFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pid")
	if err := os.WriteFile(path, []byte("what was there, longer than a number\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	remove, err := writePidFile(path)
	if err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil || string(content) != strconv.Itoa(os.Getpid()) {
		t.Errorf("%q, %v", content, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	if err := os.WriteFile(path, []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	if remove(); !exists(path) {
		t.Error("the file of another was removed")
	}
	if remove, err = writePidFile(path); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if remove(); exists(path) {
			t.Error("the file is still there")
		}
	}
	if _, err := writePidFile(filepath.Join(path, "x", "pid")); err == nil || !strings.Contains(err.Error(), "pid file") {
		t.Errorf("no folder: %v", err)
	}
	remove, err = writePidFile("")
	if err != nil {
		t.Fatal(err)
	}
	remove()
}

// A PID file that is not a regular file is neither replaced nor removed.
func TestPidFileElsewhere(t *testing.T) {
	dir := t.TempDir()
	pipe, link := filepath.Join(dir, "pipe"), filepath.Join(dir, "link")
	testenv.Mkfifo(t, pipe)
	if err := os.Symlink("pid", link); err != nil {
		t.Fatal(err)
	}
	if _, err := writePidFile(pipe); err == nil || !strings.Contains(err.Error(), "has no reader") {
		t.Errorf("a pipe that nobody reads: %v", err)
	}
	reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	own := strconv.Itoa(os.Getpid())
	for path, at := range map[string]string{link: filepath.Join(dir, "pid"), pipe: "", "/dev/null": ""} {
		before, err := os.Lstat(path)
		if err != nil {
			t.Fatal(err)
		}
		remove, err := writePidFile(path)
		if err != nil {
			t.Errorf("%s: %v", path, err)
			continue
		}
		if at != "" {
			if content, err := os.ReadFile(at); err != nil || string(content) != own {
				t.Errorf("%s holds %q, %v", at, content, err)
			}
		}
		remove()
		if after, err := os.Lstat(path); err != nil || after.Mode() != before.Mode() {
			t.Errorf("%s was %v and is %v, %v", path, before.Mode(), after, err)
		}
		if at != "" && exists(at) {
			t.Errorf("%s is left", at)
		}
	}
	read := make([]byte, 99)
	if n, err := reader.Read(read); err != nil || string(read[:n]) != own {
		t.Errorf("the reader of the pipe got %q, %v", read[:n], err)
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

// folder creates a temporary directory with the given files. Content of the form "-> TARGET"
// creates a symbolic link instead.
func folder(t *testing.T, content map[string]string) string {
	t.Helper()
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range content {
		path := filepath.Join(root, name)
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if target, link := strings.CutPrefix(text, "-> "); link {
			err = errors.Join(err, os.Symlink(strings.ReplaceAll(target, "ROOT", root), path))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(text), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestReplaceLeavesLinks(t *testing.T) {
	for _, c := range []struct {
		name string
		have map[string]string
		path string
		at   string // the file that gets the new content; empty if Replace must fail
	}{
		{"nothing there", nil, "a", "a"},
		{"a file", map[string]string{"a": "old"}, "a", "a"},
		{"a link to a file beside it", map[string]string{"a": "-> b", "b": "old"}, "a", "b"},
		{"a link to an absolute path", map[string]string{"a": "-> ROOT/x/b", "x/b": "old"}, "a", "x/b"},
		{"a link to what is not there yet", map[string]string{"a": "-> x/b", "x/other": ""}, "a", "x/b"},
		{"links to links", map[string]string{"a": "-> x/b", "x/b": "-> ../y/c", "y/c": "old"}, "a", "y/c"},
		{"a link below a linked folder", map[string]string{"x": "-> far/off", "far/off/a": "-> ../b", "far/b": "old", "b": ""}, "x/a", "far/b"},
		{"a link to no folder", map[string]string{"a": "-> none/b"}, "a", ""},
		{"links in a circle", map[string]string{"a": "-> b", "b": "-> a"}, "a", ""},
		{"a folder", map[string]string{"a/x": ""}, "a", ""},
		{"in no folder", nil, "none/a", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := folder(t, c.have)
			err := Replace(filepath.Join(root, c.path), ".*.tmp", []byte("new"), 0o640)
			if (err == nil) != (c.at != "") {
				t.Fatalf("got %v", err)
			}
			if c.at != "" {
				at := filepath.Join(root, c.at)
				content, err := os.ReadFile(at)
				about, err2 := os.Lstat(at)
				if err != nil || err2 != nil || string(content) != "new" || about.Mode() != 0o640 {
					t.Errorf("%s holds %q, %v, %v", c.at, content, err, err2)
				}
			}
			for name, text := range c.have {
				target, err := os.Readlink(filepath.Join(root, name))
				if want, link := strings.CutPrefix(text, "-> "); link && target != strings.ReplaceAll(want, "ROOT", root) {
					t.Errorf("%s was a link to %s, and is one to %q: %v", name, want, target, err)
				}
			}
			_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error {
				if strings.HasSuffix(path, ".tmp") {
					t.Errorf("%s is left", path)
				}
				return nil
			})
		})
	}
}

// Devices, pipes and a process's open descriptors are never replaced, whether they are named
// directly or through a link.
func TestStreams(t *testing.T) {
	root := folder(t, map[string]string{"null": "-> /dev/null", "link": "-> pipe", "open": "-> /proc/self/fd/0", "file": ""})
	testenv.Mkfifo(t, filepath.Join(root, "pipe"))
	file, err := os.Open(filepath.Join(root, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	paths := []string{"/dev/null", filepath.Join(root, "null"), filepath.Join(root, "pipe"), filepath.Join(root, "link")}
	if _, err := os.Stat("/proc/self/fd/0"); err == nil {
		paths = append(paths, "/dev/stdin", filepath.Join(root, "open"))
	}
	for _, path := range paths {
		before, err := os.Lstat(path)
		if err != nil {
			t.Fatal(err)
		}
		if place, err := Find(path); err != nil || !place.Stream {
			t.Errorf("%s: %+v, %v", path, place, err)
		}
		if err := Replace(path, ".*.tmp", nil, 0o600); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%s was replaced: %v", path, err)
		}
		if after, err := os.Lstat(path); err != nil || after.Mode() != before.Mode() {
			t.Errorf("%s was %v and is %v, %v", path, before.Mode(), after.Mode(), err)
		}
	}
}

func TestFailedWriteLeavesTheFile(t *testing.T) {
	root := folder(t, map[string]string{"file": "old"})
	path, failure := filepath.Join(root, "file"), errors.New("cannot encode")
	err := ReplaceFunc(path, ".*.tmp", func(w io.Writer) error {
		_, err := io.WriteString(w, "half")
		return errors.Join(err, failure)
	}, 0o600)
	content, _ := os.ReadFile(path)
	entries, _ := os.ReadDir(root)
	if !errors.Is(err, failure) || string(content) != "old" || len(entries) != 1 {
		t.Errorf("got the error %v, the content %q and the files %v", err, content, entries)
	}
}

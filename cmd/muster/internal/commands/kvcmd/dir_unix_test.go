//go:build unix

package kvcmd

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadDir(t *testing.T) {
	for _, c := range []struct{ name, script, files, err string }{
		{"plain files", `mkdir d empty .git; printf 1 > d/a; : > b; : > .h; : > .git/x`, "d/a=1 b=", ""},
		{"a ConfigMap", `mkdir -p ..v1/d; printf 1 > ..v1/a; printf 2 > ..v1/d/b; ln -s ..v1 ..data; ln -s ..data/a ..data/d .`, "a=1 d/b=2", ""},
		{"an absolute link inside", `printf 1 > a; ln -s "$PWD/a" b`, "a=1 b=1", ""},
		{"a link to the outside", `: > ../secret; ln -s ../secret a`, "", `"a": the symbolic link leads out of the directory`},
		{"a link into .git", `mkdir .git; : > .git/config; ln -s .git/config a`, "", "leads into .git"},
		{"a dangling link", `ln -s absent a`, "", `"a": cannot follow the symbolic link: no such file`},
		{"a link to itself", `ln -s a a`, "", "too many links"},
		{"a link to a parent", `mkdir d; ln -s .. d/up`, "", `"d/up": the symbolic link leads to a directory that contains the link`},
		{"a FIFO", `mkfifo a`, "", `"a": it is neither a regular file nor a directory`},
		{"a control character", `: > "$(printf 'a\033')"`, "", `"a\x1b": the name is not printable`},
		{"a large file", `printf 12345 > a`, "", "the file has 5 bytes, and the agent's limits.kv_max_value_size is 4"},
	} {
		dir := filepath.Join(t.TempDir(), "dir")
		if out, err := exec.Command("sh", "-ec", `mkdir "$0"; cd "$0"; `+c.script, dir).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", c.name, err, out)
		}
		files, err := readDir(dir, 4)
		if (err == nil) != (c.err == "") || (err != nil && !strings.Contains(err.Error(), c.err)) || !maps.EqualFunc(files, filesOf(c.files), bytes.Equal) {
			t.Errorf("%s: got %q and %v, want %q and %q", c.name, files, err, c.files, c.err)
		}
	}
}

func TestReplacedLinkIsNoticed(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err = errors.Join(err, os.Mkdir(dir+"/..v2", 0o700), os.Symlink("..v2", dir+"/a")); err != nil {
		t.Fatal(err)
	}
	r := &dirReader{dir: dir, links: map[string]string{"a": "..v1"}}
	if err := r.checkLinks(); err == nil || !strings.Contains(err.Error(), "changed while") {
		t.Errorf("got %v", err)
	}
}

// On a file system that ignores case, the second of two similar names already exists.
func TestCreateFileReusesNoExistingName(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := errors.Join(root.Mkdir("d", 0o700), root.WriteFile("a", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"a", "d/b"} {
		if err := createFile(root, path, nil, map[string]bool{}); !errors.Is(err, fs.ErrExist) {
			t.Errorf("%s: got %v", path, err)
		}
	}
}

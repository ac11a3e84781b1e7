//go:build unix

package filetree

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestReadDir(t *testing.T) {
	for _, c := range []struct{ name, script, files, err string }{
		{"plain files", `mkdir d kept .git; printf 1 > d/a; : > b; : > kept/.h; : > .git/x`, "b= d/a=1 -.git -kept/.h", ""},
		{"an empty subdirectory", `mkdir d; : > a`, "", `"d": the directory is empty`},
		{"a submodule without files", `mkdir d; : > d/.git`, "", `"d": the directory is empty`},
		{"skipped entries", `mkdir skip1; ln -s absent skip2; mkfifo skip3`, "-skip1 -skip2 -skip3", ""},
		{"a ConfigMap", `mkdir -p ..v1/d; printf 1 > ..v1/a; printf 2 > ..v1/d/b; ln -s ..v1 ..data; ln -s ..data/a ..data/d .`, "a=1 d/b=2 -..data -..v1", ""},
		{"an absolute link inside", `printf 1 > a; ln -s "$PWD/a" b`, "a=1 b=1", ""},
		{"a link to the outside", `: > ../secret; ln -s ../secret a`, "", `"a": the symbolic link leads out of the directory`},
		{"a link into .git", `mkdir .git; : > .git/config; ln -s .git/config a`, "", "leads into .git"},
		{"a dangling link", `ln -s absent a`, "", `"a": cannot follow the symbolic link: no such file`},
		{"a link to itself", `ln -s a a`, "", "too many links"},
		{"a link to a parent", `mkdir d; ln -s .. d/up`, "", `"d/up": the symbolic link leads to a directory that contains the link`},
		{"a FIFO", `mkfifo a`, "", `"a": it is neither a regular file nor a directory`},
		{"a rejected name", `: > bad`, "", `"bad": rejected`},
		{"a large file", `printf 12345 > a`, "", "the file has 5 bytes, and the limit is 4"},
	} {
		dir := filepath.Join(t.TempDir(), "dir")
		if out, err := exec.Command("sh", "-ec", `mkdir "$0"; cd "$0"; `+c.script, dir).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", c.name, err, out)
		}
		tree, err := Read(dir, Options{MaxFileBytes: 4, LimitName: "the limit", Skip: func(path string, _ bool) (string, error) {
			switch {
			case path == "bad":
				return "", errors.New("rejected")
			case strings.HasPrefix(path, "skip"):
				return "unwanted", nil
			}
			return "", nil
		}})
		var got []string
		if err == nil {
			for _, path := range slices.Sorted(maps.Keys(tree.Files)) {
				got = append(got, path+"="+string(tree.Files[path]))
			}
			for _, skipped := range tree.Skipped {
				got = append(got, "-"+skipped.Path)
			}
		}
		if (err == nil) != (c.err == "") || (err != nil && !strings.Contains(err.Error(), c.err)) || strings.Join(got, " ") != c.files {
			t.Errorf("%s: got %q and %v, want %q and %q", c.name, got, err, c.files, c.err)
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

package kvcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/api/client"
)

// filesOf parses a list such as "a=1 b/c=2".
func filesOf(list string) map[string][]byte {
	files := map[string][]byte{}
	for word := range strings.FieldsSeq(list) {
		path, value, _ := strings.Cut(word, "=")
		files[path] = []byte(value)
	}
	return files
}

// storedOf parses the same list as filesOf, for the prefix "p/". The value "locked" locks its key.
func storedOf(list string) storedKeys {
	stored := storedKeys{}
	for path, value := range filesOf(list) {
		stored[path] = &storedKey{Key: "p/" + path, Value: value, Flags: 3, ModifyIndex: 7}
		if string(value) == "locked" {
			stored[path].Session = "s1"
		}
	}
	return stored
}

func TestPlan(t *testing.T) {
	for _, c := range []struct {
		name, files, stored string
		remove              bool
		want                string
	}{
		{"without -delete", "a=1 b=2 c=", "b=1 c= d=1", false, "add p/a, change p/b, keep p/d"},
		{"with -delete", "a=1", "a=1 d=1", true, "delete p/d"},
		{"names that cannot be files", "a=1", "= ../x= .h= a=1 b/.h= b//c= d/= e\ufffd= f\x01=", true, "keep p/, keep p/../x, keep p/.h, keep p/b/.h, keep p/b//c, keep p/d/, keep p/e\ufffd, keep p/f\x01"},
		{"a key beside a directory", "a/b=1", "a=1 a/b=1", true, "delete p/a"},
		{"a key beside a directory without files", "b=1", "a=1 a/.h=1 b=1", true, "delete p/a, keep p/a/.h"},
		{"a file becomes a directory", "a/b=1", "a=1", true, "delete p/a, add p/a/b"},
		{"a directory becomes a file", "a=1", "a/b=1", true, "add p/a, delete p/a/b"},
		{"files that differ in case", "A=1", "A=1 a=2", true, "delete p/a"},
		{"directories that differ in case", "A/x=1", "A/x=1 a/y=2", true, "delete p/a/y"},
		{"both spellings exist as directories", "A/x=1 a/y=1", "A/x=1 a/y=1 a/z=1", true, "delete p/a/z"},
		{"files that differ in normalization", "\u00e9=1", "\u00e9=1 e\u0301=1", true, "delete p/e\u0301"},
		{"a rename to another case", "A=1", "a=1", true, "add p/A, delete p/a"},
		{"a long name", "a=1", "a=1 " + strings.Repeat("x", 256), true, "keep p/" + strings.Repeat("x", 256)},
		{"a deep name", "a=1", "a=1 " + strings.Repeat("x/", 64) + "x", true, "keep p/" + strings.Repeat("x/", 64) + "x"},
	} {
		var got []string
		for _, s := range newPlan("p/", filesOf(c.files), storedOf(c.stored), c.remove, nil).steps {
			got = append(got, fmt.Sprint(s.action, " ", s.key))
		}
		if got := strings.Join(got, ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestPlanOperations(t *testing.T) {
	for _, c := range []struct{ name, files, stored, want string }{
		{"each kind", "a=1 b=2", "b=1 c=1", "cas p/a 0 0, cas p/b 3 7, delete-cas p/c 3 7"},
		{"no change", "a=locked", "a=locked .lock=locked", ""},
		{"checks use the remaining operations", "a=1 b=1 c=1 d=1", "b=1 c=1 d=1", "cas p/a 0 0, check-index p/b 0 7, check-index p/c 0 7"},
		{"checks use the remaining bytes", "a=12345678901234 b=1 c=1", "b=1 c=1", "cas p/a 0 0, check-index p/b 0 7"},
		{"change of a locked key", "a=1", "a=locked", `it would change the key "p/a", which the session s1 has locked`},
		{"deletion of a locked key", "b=1", "a=locked", `it would delete the key "p/a", which the session s1 has locked`},
		{"too many keys", "a b c d", "", "it would change 4 keys, and the limit is 3"},
		{"too many bytes", "a=123456789012345678", "", "it would write 21 bytes of keys and values, and the limit is 20"},
	} {
		ops, err := newPlan("p/", filesOf(c.files), storedOf(c.stored), true, nil).operations(&client.KVBatchLimits{MaxOperations: 3, MaxBytes: 20})
		var words []string
		for _, o := range ops {
			words = append(words, fmt.Sprintf("%s %s %d %d", o.Verb, o.Key, o.Flags, o.Index))
		}
		got := strings.Join(words, ", ")
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), ";")
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestPlanIsApplied(t *testing.T) {
	p := newPlan("p/", filesOf("a= b=2"), storedOf("b=1 c=1 .h=1"), true, nil)
	for later, want := range map[string]bool{"a= b=2": true, "a= b=2 x=1 .h=2": true, "b=2": false, "a= b=1": false, "a= b=2 c=1": false} {
		if got := p.isApplied("p/", storedOf(later)); got != want {
			t.Errorf("%s: got %t, want %t", later, got, want)
		}
	}
}

// Whatever the names of the keys, an export stays in its directory, and a sync of that directory with
// -delete changes only the keys that the export has omitted.
func FuzzExportThenSync(f *testing.F) {
	for _, seed := range []string{"a=1 a/b=2 a/b/c=", "../x=1 /y=1 a//b=1 a/=1 .h=1 =1", "A=1 a=2 \xff=1 \x00=1 a\\b=1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, list string) {
		parent, stored := t.TempDir(), storedOf(list)
		omitted, err := writeDir(parent+"/dir", stored)
		if err != nil {
			t.Fatal(err)
		}
		tree, err := readDir(parent+"/dir", int64(len(list)), nil)
		if err != nil || len(tree.Files)+len(omitted) != len(stored) {
			t.Fatalf("of %d keys, %d were omitted, and the files are %v: %v", len(stored), len(omitted), tree, err)
		}
		for _, s := range newPlan("p/", tree.Files, stored, true, nil).steps {
			if omitted[s.key[len("p/"):]] == "" {
				t.Errorf("the sync would %s %q", s.action, s.key)
			}
		}
	})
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

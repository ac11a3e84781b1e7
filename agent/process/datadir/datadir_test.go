package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/testenv"
)

const (
	uuidA = "aaaaaaaa-0000-4000-8000-000000000001"
	uuidB = "bbbbbbbb-0000-4000-8000-000000000002"
)

// folder creates a temporary directory with the given files. A name that ends in a slash is a
// subdirectory.
func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, content := range files {
		path := filepath.Join(root, name)
		if strings.HasSuffix(name, "/") {
			if err := os.MkdirAll(path, 0o755); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// listing returns the names and contents of all files below root.
func listing(t *testing.T, root string) string {
	t.Helper()
	var out strings.Builder
	err := filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		out.WriteString(strings.TrimPrefix(path, root) + "=" + string(content) + "\n")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestDataDirectoriesThatAreTaken(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string
	}{
		{"an empty one", nil},
		{"one with nothing but a node ID", map[string]string{"node-id": uuidA}},
		{"the root of a volume", map[string]string{"lost+found/": ""}},
		{"one with disks to be mounted in it", map[string]string{"raft/lost+found/": "", "serf/": ""}},
		{"one with logs, which Muster itself may have begun", map[string]string{"agent.log": "x", "agent-1700000000000000000.log": "x", "logs/old.gz": "x"}},
		{"one with certificates, a licence and configuration", map[string]string{
			"tls/ca.pem": "x", "agent.key": "x", "licence.hclic": "x", "config/a.hcl": "x", "muster.json": "{}", "consul.d/web.json": "{}"}},
		{"one of a file system with snapshots", map[string]string{".snapshot/hourly.0/x": "x", ".zfs/": "", ".nfs000123": "", ".DS_Store": "x"}},
		{"the home of a user", map[string]string{".bashrc": "x", ".ssh/known_hosts": "x", "photo.jpg": "x", "My Files/a b": "x"}},
		{"Muster's", map[string]string{"format": diskFormat, "raft/raft.db": "x"}},
		{"one whose first start was cut short", map[string]string{"lock": "", "format.123.tmp": "mus", "node-id.4.tmp": "aa"}},
		{"one whose agent died while an archive was restored", map[string]string{"format": diskFormat, "archive.5.tmp": "half"}},
		{"one whose agent died while it saved the removed services", map[string]string{"format": diskFormat, "removed-services.6.tmp": "half"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := folder(t, c.files)
			d, err := Open(root)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(filepath.Join(root, "format")); err != nil || string(got) != diskFormat {
				t.Errorf("the format file holds %q, %v", got, err)
			}
			if left := listing(t, root); strings.Contains(left, ".tmp") {
				t.Errorf("half-written files are left:\n%s", left)
			}
			if err := d.Close(); err != nil {
				t.Error(err)
			}
			d, err = Open(root)
			if err != nil {
				t.Fatalf("opened again: %v", err)
			}
			if err := d.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestDataDirectoriesThatAreRefused(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"Consul's, with a log in it", map[string]string{"agent.log": "x", "raft/peers.info": "x"}, `belongs to Consul (it has "raft", but no file "format")`},
		{"Vault's", map[string]string{"vault.db": "x", "raft/raft.db": "x"}, "belongs to Vault"},
		{"Nomad's", map[string]string{"client/state.db": "x", "alloc/": ""}, "belongs to Nomad"},
		{"etcd's", map[string]string{"member/wal/0.wal": "x"}, "belongs to etcd"},
		{"ZooKeeper's", map[string]string{"version-2/snapshot.0": "x", "myid": "1"}, `copy the znodes with "muster zookeeper import"`},
		{"Consul's, a server", map[string]string{"raft/raft.db": "x", "node-id": uuidA}, "belongs to Consul"},
		{"Consul's, another log", map[string]string{"raft/wal/": ""}, "belongs to Consul"},
		{"emptied under a running agent", map[string]string{"serf/local.snapshot": "muster gossip 1 0"}, "was deleted or unmounted while Muster ran"},
		{"Consul's, a client", map[string]string{"serf/local.snapshot": "x"}, "belongs to Consul"},
		{"Consul's, with its own files first", map[string]string{"checkpoint-signature": "x", "acl.json": "x"}, "belongs to Consul"},
		{"Muster's, a server without its format", map[string]string{"lock": "", "server_metadata.json": "{}", "raft/raft.db": "x", "raft/wal/segments": "x"},
			`belongs to Muster (it has "lock"), but its file "format" is missing`},
		{"Muster's, a copy without its locks", map[string]string{"raft/raft.db": "x", "raft/wal/segments": "x"}, "echo muster 2 > "},
		{"Muster's, a client without its format", map[string]string{"lock": "", "serf/local.snapshot": "x"}, "belongs to Muster"},
		{"a newer Muster's", map[string]string{"format": "muster 3\n", "raft/raft.db": "x"}, `has the format "muster 3", but this version supports "muster 1" and "muster 2"`},
		{"with a damaged format", map[string]string{"format": ""}, `has the format ""`},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := folder(t, c.files)
			before := listing(t, root)
			d, err := Open(root)
			if err == nil {
				t.Fatal("it was taken", d.Close())
			}
			if !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), root) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if after := listing(t, root); after != before {
				t.Errorf("it was changed from\n%s to\n%s", before, after)
			}
		})
	}
	t.Run("one that is a file", func(t *testing.T) {
		path := filepath.Join(folder(t, map[string]string{"file": "x"}), "file")
		if _, err := Open(path); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("got %v", err)
		}
	})
}

// Open keeps an operator's own files in the data directory, even if their names resemble those of
// temporary files.
func TestDataDirectoryKeepsWhatPeopleHaveThere(t *testing.T) {
	kept := map[string]string{"archive.2024.tgz": "a", "archive.old.tmp": "b", "format.txt": "c", "node-id.bak.tmp": "d", "archive.7.tmp/x": "e", "certs": "f"}
	root := folder(t, kept)
	before := listing(t, root)
	for range 2 {
		d, err := Open(root)
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}
	for _, own := range []string{"format", "lock"} {
		if err := os.Remove(filepath.Join(root, own)); err != nil {
			t.Error(err)
		}
	}
	if after := listing(t, root); after != before {
		t.Errorf("there was\n%s and there is\n%s", before, after)
	}
}

// Replacing a file keeps a symbolic link, because operators link single files to other locations.
func TestDataDirectoryLeavesLinks(t *testing.T) {
	root := folder(t, map[string]string{"kept/": ""})
	if err := os.Symlink("kept/id", filepath.Join(root, "node-id")); err != nil {
		t.Fatal(err)
	}
	d := &Dir{path: root}
	if err := d.StoreNodeID(uuidA); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(filepath.Join(root, "kept", "id"))
	if target, _ := os.Readlink(filepath.Join(root, "node-id")); err != nil || string(content) != uuidA || target != "kept/id" {
		t.Errorf("the link leads to %q, where %q stands, %v", target, content, err)
	}
}

func TestDataDirectoryIsForOneAgent(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	root := t.TempDir()
	d, err := Open(root)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(root); err == nil || !strings.Contains(err.Error(), "in use by another agent") || !strings.Contains(err.Error(), filepath.Join(root, "lock")) {
		t.Errorf("got %v", err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if d, err = Open(root); err != nil {
		t.Fatalf("after the first has let go: %v", err)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}

func TestNodeID(t *testing.T) {
	for _, c := range []struct {
		name       string
		files      map[string]string
		configured string
		want       string // the ID, "new", or the text of the error
		kept       string // the expected content of the node ID file afterwards
	}{
		{name: "a first start", want: "new", kept: "the same"},
		{name: "a later start", files: map[string]string{"node-id": uuidA}, want: uuidA, kept: uuidA},
		{name: "a later start with data", files: map[string]string{"node-id": uuidA + "\n", "raft/raft.db": "x"}, want: uuidA, kept: uuidA + "\n"},
		{name: "capital letters", files: map[string]string{"node-id": strings.ToUpper(uuidA)}, want: uuidA, kept: strings.ToUpper(uuidA)},
		{name: "configured at the first start", configured: uuidB, want: uuidB, kept: uuidB},
		{name: "configured anew without data", files: map[string]string{"node-id": uuidA}, configured: uuidB, want: uuidB, kept: uuidB},
		{name: "configured anew with data, which the agent judges", files: map[string]string{"node-id": uuidA, "raft/raft.db": "x"}, configured: uuidB, want: uuidB, kept: uuidA},
		{name: "configured where the file is damaged", files: map[string]string{"node-id": "???"}, configured: uuidB, want: uuidB, kept: uuidB},
		{name: "a damaged file", files: map[string]string{"node-id": "nonsense"}, want: `holds "nonsense", which is not a UUID`, kept: "nonsense"},
		{name: "an empty file without data", files: map[string]string{"node-id": ""}, want: "new", kept: "the same"},
		{name: "data whose ID is gone", files: map[string]string{"raft/raft.db": "x"}, want: "is missing, but there is server data"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &Dir{path: folder(t, c.files)}
			id, err := d.NodeID(c.configured, func() (string, error) { return uuid.NewV4().String(), nil })
			if err != nil {
				id = err.Error()
			}
			switch {
			case c.want == "new":
				if !acl.IsUUID(id) {
					t.Errorf("got %q, which is not a UUID", id)
				}
			case err != nil && strings.Contains(id, c.want):
			case id != c.want:
				t.Errorf("got %q, want %q", id, c.want)
			}
			kept, err := os.ReadFile(filepath.Join(d.path, "node-id"))
			if err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}
			want := c.kept
			if want == "the same" {
				want = id
			}
			if string(kept) != want {
				t.Errorf("the file holds %q, want %q", kept, want)
			}
		})
	}
}

func TestUUIDs(t *testing.T) {
	a, b := uuid.NewV4().String(), uuid.NewV4().String()
	if a == b || !acl.IsUUID(a) || a[14] != '4' || !strings.ContainsRune("89ab", rune(a[19])) {
		t.Errorf("got %s and %s, want two random UUIDs of version 4", a, b)
	}
	for _, bad := range []string{"", a[1:], a + "0", strings.ToUpper(uuidA), strings.Replace(a, "-", "0", 1), "g" + a[1:]} {
		if acl.IsUUID(bad) {
			t.Errorf("%q passes for a UUID", bad)
		}
	}
}

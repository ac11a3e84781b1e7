package snapshotcmd

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/mvcc"
	"github.com/muster-sd/muster/internal/testenv"
	"github.com/muster-sd/muster/kv"
)

// archiveOf returns a snapshot file that contains the given keys. Its index is that of the last
// key's write.
func archiveOf(t testing.TB, keys ...string) []byte {
	t.Helper()
	machine := state.NewMachine()
	for i, key := range keys {
		entry, err := state.Encode(&kv.Set{Key: key, Value: []byte("some value")}, 1_700_000_000_000, mvcc.Origin{})
		if err != nil {
			t.Fatal(err)
		}
		machine.Apply(&raft.Log{Index: uint64(i + 1), Term: 2, Data: entry})
	}
	var archive bytes.Buffer
	_, err := state.WriteSnapshotFile(&archive, machine.View(), state.SnapshotFileMeta{
		Term: 2, Muster: "0.9", Datacenter: "dc1",
		Configuration: state.SnapshotFileServers{Servers: []state.SnapshotFileServer{{ID: "aa"}, {ID: "bb"}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

// newFile creates a file in a temporary directory.
func newFile(t *testing.T, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSnapshotSave(t *testing.T) {
	whole := archiveOf(t, "a", "b", "c")
	for _, test := range []struct {
		name      string
		flags     string
		file      string
		requested string
		response  string
		status    int
		want      clitest.Want
		left      string // the files that remain in the directory
	}{
		{name: "save", file: "x.snap", requested: "GET /v1/snapshot", response: string(whole),
			want: clitest.Want{Out: "Saved and verified snapshot to index 3\n"}, left: "old.snap x.snap"},
		{name: "replace", flags: "-stale", file: "old.snap", requested: "GET /v1/snapshot?stale=", response: string(whole),
			want: clitest.Want{Out: "Saved and verified snapshot to index 3\n"}, left: "old.snap"},
		{name: "with parts in the name", flags: "-append-filename=version,dc", file: "x.snap", requested: "GET /v1/snapshot", response: string(whole),
			want: clitest.Want{Out: "Saved and verified snapshot to index 3\n"}, left: "old.snap x-0.9-dc1.snap"},
		{name: "with an unknown part", flags: "-append-filename=version,moon", file: "x.snap", response: string(whole),
			want: clitest.Want{Err: `not "moon"`, Code: 1}, left: "old.snap"},
		{name: "half of it", file: "old.snap", requested: "GET /v1/snapshot", response: string(whole[:len(whole)/2]),
			want: clitest.Want{Err: "snapshot is invalid", Code: 1}, left: "old.snap"},
		{name: "refused", file: "x.snap", requested: "GET /v1/snapshot", response: "No cluster leader", status: 500,
			want: clitest.Want{Err: "500 (No cluster leader)", Code: 1}, left: "old.snap"},
		{name: "no file", file: "", requested: "", want: clitest.Want{Err: "is not a file name", Code: 1}, left: "old.snap"},
		{name: "a folder", file: "sub", requested: "GET /v1/snapshot", response: string(whole),
			want: clitest.Want{Err: "sub: it exists and is not a regular file", Code: 1}, left: "old.snap sub"},
		{name: "no folder", file: "nowhere/x.snap", requested: "GET /v1/snapshot", response: string(whole),
			want: clitest.Want{Err: "nowhere/x.snap: no such file or directory\n", Code: 1}, left: "old.snap"},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := filepath.Dir(newFile(t, "old.snap", []byte("old")))
			if test.file == "sub" {
				if err := os.Mkdir(filepath.Join(dir, "sub"), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			stub := clitest.NewAgent(t, map[string]clitest.Response{test.requested: {Status: test.status, Body: test.response}})
			line := append([]string{"snapshot", "save"}, strings.Fields(test.flags)...)
			line = append(line, dir+string(filepath.Separator)+test.file)
			runLine("", clitest.ConnectTo(stub, 2, line)...).Check(t, test.want)
			if got := clitest.FileNames(t, dir); got != test.left {
				t.Errorf("the folder holds %q, want %q", got, test.left)
			}
			if got := strings.Join(stub.Lines(), ";"); got != test.requested {
				t.Errorf("the agent was asked %q, want %q", got, test.requested)
			}
			old, err := os.ReadFile(filepath.Join(dir, "old.snap"))
			if err != nil || (string(old) == "old") == (test.file == "old.snap" && test.want.Code == 0) {
				t.Errorf("the file of before holds %.10q, %v", old, err)
			}
		})
	}
}

// Snapshots can be saved through links, pipes and devices without replacing them.
func TestSnapshotSaveToAnyFile(t *testing.T) {
	whole := archiveOf(t, "a", "b")
	const saved = "Saved and verified snapshot to index 2\n"
	for _, c := range []struct {
		name   string
		target string // relative to the test's directory, unless absolute or -
		flags  string
		sent   []byte
		out    string // on standard output
		err    string // on standard error
		code   int
		file   string // where the archive is afterwards
	}{
		{name: "standard output", target: "-", out: string(whole), err: saved},
		{name: "a pipe", target: "pipe", err: saved, file: "pipe"},
		{name: "a link to a pipe", target: "to-pipe", err: saved, file: "pipe"},
		{name: "a device", target: "/dev/null", err: saved},
		{name: "a link to a file", target: "to-file", out: saved, file: "far/file"},
		{name: "a link to what is not there yet", target: "to-new", out: saved, file: "far/new"},
		{name: "a link to a folder that is not there", target: "to-none", err: "to-none: no such file or directory", code: 1},
		{name: "a name that begins as a flag", target: "./-", out: saved, file: "-"},
		{name: "half an archive to standard output", target: "-", sent: whole[:len(whole)-9], out: string(whole[:len(whole)-9]), err: "the written snapshot is invalid", code: 1},
		{name: "a longer name for standard output", target: "-", flags: "-append-filename=dc", err: "-append-filename requires a regular file", code: 1},
		{name: "a full device", target: "/dev/full", err: "transfer failed after 0 bytes", code: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.target == "/dev/full" {
				testenv.RequireLinux(t, c.target)
			}
			dir := t.TempDir()
			at := func(name string) string { return filepath.Join(dir, name) }
			testenv.Mkfifo(t, at("pipe"))
			if err := errors.Join(os.Mkdir(at("far"), 0o700), os.WriteFile(at("far/file"), []byte("old"), 0o600),
				os.Symlink("pipe", at("to-pipe")), os.Symlink("far/file", at("to-file")), os.Symlink("far/new", at("to-new")), os.Symlink("none/x", at("to-none"))); err != nil {
				t.Fatal(err)
			}
			before := clitest.FileNames(t, dir)
			if c.sent == nil {
				c.sent = whole
			}
			read := make(chan []byte, 1)
			if c.file == "pipe" {
				go func() {
					content, _ := os.ReadFile(at("pipe"))
					read <- content
				}()
			}
			stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/snapshot": {Body: string(c.sent)}})
			target := c.target
			if target != "-" && !filepath.IsAbs(target) {
				target = dir + "/" + target
			}
			got := runLine("", append(append([]string{"snapshot", "save", "-http-addr=" + stub.Address()}, strings.Fields(c.flags)...), target)...)
			if got.Code != c.code || got.Out != c.out || !strings.Contains(got.Err, c.err) || c.err == "" && got.Err != "" {
				t.Errorf("exit code %d, %d bytes on standard output, and %q", got.Code, len(got.Out), got.Err)
			}
			var content []byte
			switch c.file {
			case "":
				content = whole
			case "pipe":
				content = <-read
			default:
				content, _ = os.ReadFile(at(c.file))
			}
			if !bytes.Equal(content, whole) {
				t.Errorf("%s holds %d bytes, want %d", c.file, len(content), len(whole))
			}
			if after := clitest.FileNames(t, dir); after != before && after != "- "+before {
				t.Errorf("the folder had %s, and has %s", before, after)
			}
			if info, err := os.Lstat(at("to-file")); err != nil || info.Mode().Type() != os.ModeSymlink {
				t.Errorf("the link is %v, %v", info, err)
			}
		})
	}
}

// Snapshots are read completely from any kind of file.
func TestSnapshotFromAnyFile(t *testing.T) {
	whole := archiveOf(t, "a", strings.Repeat("long", 9999))
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	testenv.Mkfifo(t, pipe)
	stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot?report=true": {}})
	for _, c := range []struct{ command, source, out string }{
		{"restore -http-addr=" + stub.Address(), "-", "Restored snapshot\n"},
		{"restore -http-addr=" + stub.Address(), pipe, "Restored snapshot\n"},
		{"inspect", "-", "All checksums are valid"}, {"inspect", pipe, "All checksums are valid"},
		{"decode", "-", `"Type":"KV"`}, {"decode", pipe, `"Type":"KV"`},
	} {
		stdin := string(whole)
		if c.source == pipe {
			stdin = ""
			go func() { _ = os.WriteFile(pipe, whole, 0) }()
		}
		got := runLine(stdin, append(append([]string{"snapshot"}, strings.Fields(c.command)...), c.source)...)
		if got.Code != 0 || got.Err != "" || !strings.Contains(got.Out, c.out) {
			t.Errorf("%s %s: exit code %d, %q, %.200q", c.command, c.source, got.Code, got.Err, got.Out)
		}
		if strings.HasPrefix(c.command, "restore") && stub.Last(t).Body != string(whole) {
			t.Errorf("%s: %d bytes were sent, want %d", c.source, len(stub.Last(t).Body), len(whole))
		}
	}
	runLine("", "snapshot", "inspect", "-").Check(t, clitest.Want{Err: "is empty", Code: 1})
}

// Snapshots contain secrets, so only the owner can read them.
func TestSnapshotSaveIsPrivate(t *testing.T) {
	stub := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/snapshot": {Body: string(archiveOf(t, "a"))}})
	path := filepath.Join(t.TempDir(), "x.snap")
	runLine("", "snapshot", "save", "-http-addr="+stub.Address(), path).Check(t, clitest.Want{Out: "Saved and verified snapshot to index 1\n"})
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
}

func TestSnapshotSaveWarns(t *testing.T) {
	for _, test := range []struct{ leader, contact, want string }{
		{"true", "0", ""},
		{"true", "10000", ""},
		{"true", "61500", "Warning: the responding server was last up to date 1m1.5s ago"},
		{"false", "0", "Warning: the responding server has no known leader"},
	} {
		whole := archiveOf(t, "a")
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Consul-KnownLeader", test.leader)
			w.Header().Set("X-Consul-LastContact", test.contact)
			_, _ = w.Write(whole)
		}))
		got := runLine("", "snapshot", "save", "-stale", "-http-addr="+agent.URL, filepath.Join(t.TempDir(), "x"))
		agent.Close()
		got.Check(t, clitest.Want{Out: "Saved and verified snapshot to index 1\n", Err: test.want})
	}
}

func TestSnapshotSaveAdvisesStaleOnlyIfItIsMissing(t *testing.T) {
	for _, test := range []struct {
		flag, failure string
		want          string
		advisesStale  bool
	}{
		{"-stale=false", "No cluster leader", "requires a quorum", true},
		{"-stale", "No cluster leader", staleSaveAdvice, false},
		{"-stale", "No known Consul servers", "cannot reach a server", false},
	} {
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, test.failure, http.StatusInternalServerError)
		}))
		got := runLine("", "snapshot", "save", test.flag, "-http-addr="+agent.URL, filepath.Join(t.TempDir(), "x"))
		agent.Close()
		got.Check(t, clitest.Want{Err: test.want, Code: 1})
		if strings.Contains(got.Err, "-stale") != test.advisesStale {
			t.Errorf("%s, %s: got %s", test.flag, test.failure, got.Err)
		}
	}
}

func TestSnapshotRestore(t *testing.T) {
	whole := archiveOf(t, "a")
	file := newFile(t, "x.snap", whole)
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"PUT /v1/snapshot?report=true":        {},
		"PUT /v1/snapshot?dc=dc2&report=true": {Status: 500, Body: "failed to decompress snapshot: unexpected EOF"},
	})
	runLine("", "snapshot", "restore", "-http-addr="+stub.Address(), file).Check(t, clitest.Want{Out: "Restored snapshot\n"})
	if got := stub.Last(t).Body; got != string(whole) {
		t.Errorf("%d bytes were sent, want %d", len(got), len(whole))
	}
	runLine("", "snapshot", "restore", "-datacenter=dc2", "-http-addr="+stub.Address(), file).
		Check(t, clitest.Want{Err: "and nothing was changed: Unexpected response code: 500 (failed to decompress snapshot: unexpected EOF)", Code: 1})
	runLine("", "snapshot", "restore", "-http-addr="+stub.Address(), filepath.Dir(file)).Check(t, clitest.Want{Err: "it is a directory", Code: 1})
	runLine("", "snapshot", "restore", "-http-addr="+stub.Address(), file+"x").Check(t, clitest.Want{Err: "no such file", Code: 1})
	stub.Server.CloseClientConnections()
	stub.Server.Close()
	runLine("", "snapshot", "restore", "-http-addr="+stub.Address(), file).Check(t, clitest.Want{Err: "and nothing was changed: ", Code: 1})
}

// Restore warns about a snapshot of another cluster, and reports an unknown outcome as such.
func TestSnapshotRestoreTells(t *testing.T) {
	own := strings.Repeat("0", 32) // of an archive without a cluster
	for _, c := range []struct {
		self string
		put  clitest.Response
		want clitest.Want
	}{
		{`{"Member":{"Tags":{"cluster":"` + own + `"}}}`, clitest.Response{}, clitest.Want{Out: "Restored snapshot\n"}},
		{`{"Member":{"Tags":{}}}`, clitest.Response{}, clitest.Want{Out: "Restored snapshot\n"}},
		{`no JSON`, clitest.Response{}, clitest.Want{Out: "Restored snapshot\n"}},
		{`{"Member":{"Tags":{"cluster":"6f1d"}}}`, clitest.Response{}, clitest.Want{Out: "Restored snapshot\n",
			Err: "Warning: this snapshot was taken at 2023-11-14T22:13:20Z in another cluster, " + own + " in datacenter dc1; it was restored into cluster 6f1d\n"}},
		{`{"Member":{"Tags":{"cluster":"6f1d"}}}`, clitest.Response{Status: 500, Body: "No cluster leader"}, clitest.Want{Err: "and nothing was changed: ", Code: 1}},
		{`{}`, clitest.Response{Status: 500, Body: "the server did not answer, so the change may still take effect: x"}, clitest.Want{Err: "cannot determine whether", Code: 1}},
	} {
		stub := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot?report=true": c.put, "GET /v1/agent/self": {Body: c.self}})
		runLine("", "snapshot", "restore", "-http-addr="+stub.Address(), newFile(t, "x.snap", archiveOf(t, "a"))).Check(t, c.want)
	}
}

func TestSnapshotInspect(t *testing.T) {
	file := newFile(t, "x.snap", archiveOf(t, "app/a/1", "app/a/2", "app/b", "other\x1b"))
	got := runLine("", "snapshot", "inspect", "-kvdetails", file)
	got.Check(t, clitest.Want{Out: got.Out}) // success with empty standard error
	parts := strings.Split(got.Out, "\n\n")
	if len(parts) != 4 {
		t.Fatalf("%d parts, want 4:\n%s", len(parts), got.Out)
	}
	for _, want := range []struct {
		part int
		text string
	}{
		{0, " ID           2-4-1700000000000\n Size         "},
		{0, "\n Index        4\n Term         2\n Version      1"},
		{1, " Type"}, {1, "Count      Size\n ----"}, {1, " KVS"}, {1, "      4          "}, {1, "\n Total"},
		{2, " Key Name"}, {2, "\n app/a"}, {2, "\n app/b"}, {2, "\n \"other\\x1b\""}, {2, "\n Total"},
		{3, ` in datacenter "dc1" by Muster 0.9, of cluster 00000000000000000000000000000000.`}, {3, "Servers at that time: aa, bb."}, {3, "the snapshot can be restored"},
	} {
		if !strings.Contains(parts[want.part], want.text) {
			t.Errorf("part %d lacks %q:\n%s", want.part, want.text, parts[want.part])
		}
	}

	got = runLine("", "snapshot", "inspect", "-format=json", "-kvdetails", "-kvdepth=1", "-kvfilter=app/", file)
	shown := clitest.DecodeJSON[inspectionJSON](t, got.Out)
	if shown.Meta.Index != 4 || shown.Muster.Datacenter != "dc1" || len(shown.StatsKV) != 1 || shown.StatsKV[0].Name != "app" ||
		shown.StatsKV[0].Count != 3 || shown.TotalSizeKV != shown.StatsKV[0].Sum || shown.TotalSize <= shown.TotalSizeKV {
		t.Errorf("got %+v", shown)
	}
	for _, test := range []struct{ flags, want string }{
		{"-kvdepth=0 -kvdetails", "at least 1, got 0"}, {"-kvfilter=x", "-kvfilter requires -kvdetails"}, {"-format=xml", `not "xml"`},
	} {
		line := append([]string{"snapshot", "inspect"}, strings.Fields(test.flags)...)
		runLine("", append(line, file)...).Check(t, clitest.Want{Err: test.want, Code: 1})
	}
}

// Errors about corrupt files include advice.
func TestSnapshotDamaged(t *testing.T) {
	whole := archiveOf(t, "a", "b")
	flipped := bytes.Clone(whole)
	flipped[len(flipped)/2] ^= 1
	for name, c := range map[string]struct {
		content []byte
		want    string
	}{
		"cut":     {whole[:len(whole)-9], fmt.Sprintf("is truncated: its %d bytes ", len(whole)-9)},
		"flipped": {flipped, ""},
		"empty":   {nil, "is empty: it has 0 bytes. "},
		"text":    {[]byte("no archive"), "is not a Muster snapshot: it has no gzip header. "},
	} {
		file := newFile(t, name, c.content)
		for _, command := range []string{"inspect", "decode"} {
			got := runLine("", "snapshot", command, file)
			got.Check(t, clitest.Want{Err: "use an earlier snapshot", Code: 1})
			if strings.Count(got.Err, "\n") != 1 || !strings.HasPrefix(got.Err, "Error: the snapshot "+file+" "+c.want) {
				t.Errorf("%s says %q of one that %s", command, got.Err, c.want)
			}
		}
	}
}

func TestSnapshotDecode(t *testing.T) {
	file := newFile(t, "x.snap", archiveOf(t, "a/1"))
	got := runLine("", "snapshot", "decode", file)
	if got.Code != 0 || got.Err != "" {
		t.Fatalf("exit code %d: %s", got.Code, got.Err)
	}
	found := false
	for line := range strings.Lines(got.Out) {
		row := clitest.DecodeJSON[struct {
			Type string
			Data struct {
				Key   string
				Value []byte
			}
		}](t, line)
		found = found || row.Type == "KV" && row.Data.Key == "a/1" && string(row.Data.Value) == "some value"
	}
	if !found {
		t.Errorf("the key is not there:\n%s", got.Out)
	}
}

func TestByteSize(t *testing.T) {
	for n, want := range map[int64]string{0: "0B", 1023: "1023B", 1024: "1.0KB", 4506: "4.4KB", 5 << 20: "5.0MB", 3 << 40: "3.0TB"} {
		if got := byteSize(n); got != want {
			t.Errorf("%d bytes are %q, want %q", n, got, want)
		}
	}
}

package clustercmd

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

func TestRecoverFromSnapshot(t *testing.T) {
	t.Chdir(t.TempDir())
	var saved bytes.Buffer
	_, err := state.WriteSnapshotFile(&saved, state.NewMachine().View(), state.SnapshotFileMeta{Datacenter: "east"})
	err = errors.Join(err, os.WriteFile("good", saved.Bytes(), 0o600), os.WriteFile("cut", saved.Bytes()[:saved.Len()-1], 0o600),
		os.MkdirAll("new/raft/lost+found", 0o700), os.MkdirAll("consul/serf/keys", 0o700),
		os.MkdirAll("used/raft/wal", 0o700), os.WriteFile("used/format", []byte("muster 2\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	run := func(flags string) clitest.Result {
		return runLine(saved.String(), strings.Fields("operator raft recover "+flags)...)
	}
	for flags, want := range map[string]string{
		"-write -snapshot=cut new":            "is truncated",
		"-snapshot=cut new":                   "is truncated",
		"-write -snapshot=missing new":        "cannot read the snapshot",
		"-write -snapshot=good new used":      "one data directory, not 2",
		"-write -snapshot=good -server=a new": "cannot be combined",
		"-write -snapshot=good mistyped":      "it must exist",
		"-write -snapshot=good cut":           "is not a directory",
		"-write -snapshot=good consul":        "belongs to Consul",
		"-write -snapshot=good used":          "used has Raft data",
		"-snapshot=good used":                 "used has Raft data",
	} {
		run(flags).Check(t, clitest.Want{Err: want, Code: 1})
	}
	if got := run("-snapshot=good new"); got.Code != 0 || !strings.Contains(got.Out, "datacenter east") || !strings.Contains(got.Out, "Nothing was written") {
		t.Errorf("without -write: %+v", got)
	}
	// A client agent without servers cannot validate a token, so with ACLs it would refuse the join.
	if got := run("-snapshot=good new"); !strings.Contains(got.Out, `"muster join ADDRESS" on this server`) {
		t.Errorf("the steps do not advise a join from the server: %s", got.Out)
	}
	if left := clitest.FileNames(t, "new"); left != "raft" {
		t.Errorf("the directory has %q", left)
	}
	for _, file := range []string{"good", "-"} {
		got := run("-write -snapshot=" + file + " new")
		if copied, err := os.ReadFile("new/recovery.snap"); !strings.Contains(got.Out, "WRITTEN") || !bytes.Equal(copied, saved.Bytes()) {
			t.Errorf("from %s: %+v, %v", file, got, err)
		}
	}
}

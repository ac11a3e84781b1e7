package e2e

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
)

// restoreAcrossUpgrade restores one snapshot of a release into new servers several times, before
// and after the upgrade. Each server knows nothing of the earlier ones, but must continue with
// higher numbers.
func restoreAcrossUpgrade(t *testing.T, released string) {
	start := func(binary string) *proctest.Agent {
		c := proctest.NewConfig(t, "")
		c.Binary = binary
		return startServer(t, c)
	}
	snapshot := func(a *proctest.Agent, verb, file string) {
		t.Helper()
		if result := muster(t, a, "snapshot", verb, file); result.Code != 0 {
			t.Fatalf("snapshot %s: %+v", verb, result)
		}
	}
	backup := filepath.Join(t.TempDir(), "backup.snap")
	source := start(released)
	snapshot(source, "save", backup)
	source.Stop(t, syscall.SIGTERM)

	var seen uint64
	for _, path := range []string{released, released, binary(t), binary(t)} {
		a := start(path)
		snapshot(a, "restore", backup)
		if _, err := a.Client.KV().Put(&api.KVPair{Key: "probe"}, nil); err != nil {
			t.Fatal(err)
		}
		entry, _, err := a.Client.KV().Get("probe", nil)
		if err != nil {
			t.Fatal(err)
		}
		if entry.ModifyIndex <= seen {
			t.Errorf("%s continues at index %d, but a client has seen %d", path, entry.ModifyIndex, seen)
		}
		seen = entry.ModifyIndex
		a.Stop(t, syscall.SIGTERM)
	}
}
